// Package roll keeps the roll of a cluster's instances: those where an application has served a method or subscribed,
// and those that have ended lately. A member list cannot do that, because it begins empty after a restart.
//
// A [Keeper] is a pure state machine. It follows the table of package instances, which decides what is evidence of an
// end, and gives that package the lines back as an [instances.Roll]. Its driver saves the lines, and exchanges them
// with the node's neighbors. A complete list from discovery is the roll of the instances that it has had.
package roll

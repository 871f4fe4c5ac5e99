// Package features has what the benchmark of features and its agents share: the orders and the values. It measures
// nothing. The agents are in apps/features; those in Python and Node read the same orders in their own language.
package features

import "fmt"

// An Order makes an agent repeat an operation with the indexes from First on. It is one line of standard input, with
// the fields in this order. The agent responds with a line of JSON, which has the field "error" after a failure.
//
//	serve      connect one more worker, which replies to the method Name with the value that it gets
//	call       send the value to that method on the node Target
//	multicall  the same for all workers of the other nodes, and expect Items replies
//	register   handle the method Name.INDEX, and count its messages as arrivals
//	abcast     send to the method Name.0 on the other nodes
//	subscribe  listen to the topic Name.INDEX, and count its messages as arrivals
//	publish    send to the topic Name.0, and wait for the sidecar or server
//	burst      the same without waiting
//	flush      wait until the sidecar or server has all messages
//	members    list the members, and expect Items
//	put        write one of the Items keys of the bucket Name
//	hold       write one more key, which ends with the agent
//	get        read the first key
//	prefix     list the keys that begin with the first key; there is only one
//	list       read the bucket, and expect Items entries
//	mirror     connect, load a copy of the bucket, read its Items entries, and disconnect
//	watch      follow the bucket, and count each entry and each change as an arrival
//	await      wait for Count arrivals, and subtract them
//
// An agent encodes each value that it sends, and decodes each one that it receives.
type Order struct {
	Operation string
	Name      string
	File      string // see Value.Write
	First     int
	Count     int
	Items     int
}

// Target is the node that gets the calls.
const Target = "node-1"

// ParseOrder reads a line.
func ParseOrder(line string) (o Order, err error) {
	_, err = fmt.Sscan(line, &o.Operation, &o.Name, &o.File, &o.First, &o.Count, &o.Items)
	return o, err
}

// Arguments returns the fields after the operation.
func (o Order) Arguments() []any { return []any{o.Name, o.File, o.First, o.Count, o.Items} }

// Numbered returns the name of a method or topic.
func (o Order) Numbered(index int) string { return fmt.Sprintf("%s.%d", o.Name, index) }

// Key returns the key of an entry.
func Key(index int) string { return fmt.Sprintf("k%d", index) }

// Written returns the key that a put writes, and the version of the value. Each write changes its entry, because
// watchers would not see it otherwise.
func (o Order) Written(index int) (key string, version int) {
	return Key(index % o.Items), index / o.Items % Versions
}

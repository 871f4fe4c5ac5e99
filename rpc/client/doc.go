// Package client connects a Go application to its local Starling sidecar.
//
// With a [Client] the application calls methods on one or all nodes of the cluster, serves methods, publishes and subscribes to
// topics, watches the members, and shares small entries with all nodes. The client uses only the unix socket of the sidecar. It does
// not connect to other nodes.
//
// [Dial] returns a client:
//
//	c, err := client.Dial(ctx, client.Options{Application: "prices"})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//
// # Errors and results
//
// A call such as [Client.Multicall] returns no error if it was started, whatever happened on the nodes. The outcome on each node
// is in its [NodeVerdict]. If Executed is [No], the handler did not run and a retry is safe.
//
// An [*Error] means that the call was not started. After any other error, such as [ErrConnectionLost] or the error of a canceled
// context, handlers may have run.
//
// # Reconnection
//
// If the sidecar restarts, the client reconnects, registers its handlers, groups and subscriptions again, and writes its entries again. Calls that were open
// return [ErrConnectionLost]. The client does not repeat them, because the handlers may have run.
// Messages with [NoWait] wait for the next sidecar, without blocking their sender.
//
// With [Options.Optional], the application starts also without a sidecar, and catches up in the same way when one
// starts. [Bucket.OptionalMirror] and [Bucket.OptionalHold] do not need a sidecar either.
package client

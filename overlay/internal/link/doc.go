// Package link carries frames between two nodes. A link has one main connection and up to
// four additional connections (lanes) for large messages, each with a queue, a reader and a
// writer. The package opens no connection, knows no TLS, and does not interpret frames.
//
// Frames are queued by urgency:
//
//   - Control frames (pings, views, directory records, calls below 1 KiB) never wait for other frames.
//   - All others belong to a flow, such as the results of a call, the requests of a method or the topics of a stream. A
//     flow keeps its order, and flows take turns. Short frames pass between the chunks of a long one.
//   - Topics and long frames (32 KiB and more), except results, use the lanes, which are opened on demand.
//     Light topics avoid a lane with long frames.
//
// Queues are limited in bytes. A full queue, or a write that is blocked for longer than the write
// stall limit (1 s by default), ends the link with one reason. So a slow node only delays itself.
package link

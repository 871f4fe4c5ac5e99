// Package link carries frames between two nodes. A link has one main connection and up to
// four additional connections (lanes) for large messages, each with a queue, a reader and a
// writer. The package opens no connection, knows no TLS, and does not interpret frames.
//
// Frames are queued by urgency:
//
//   - Control frames (pings, views, directory records, CALL, CALL_ACCEPTED, CALL_DUPLICATE) never wait for other
//     frames. Long ones are sent in chunks.
//   - Result frames (PART and ECHO) are sent in turns, one call after the other.
//   - Large frames (32 KiB and more, message bodies, topics) use the lanes, which are opened
//     on demand.
//
// Queues are limited in bytes. A full queue, or a write that is blocked for longer than the write
// stall limit (1 s by default), ends the link with one reason. So a slow node only delays itself.
package link

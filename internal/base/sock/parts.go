package sock

import "net"

// PartsMax is the number of parts that WriteParts writes at most.
const PartsMax = 32

// WriteParts writes the beginning of several buffers, with one system call if the connection can do that. It waits until it has written
// something, and returns the number of bytes. There must be a part, and none can be empty.
func WriteParts(c net.Conn, parts [][]byte) (int, error) {
	if w, ok := c.(interface {
		WriteParts(parts [][]byte) (int, error)
	}); ok && len(parts) > 1 {
		return w.WriteParts(parts)
	}
	return c.Write(parts[0])
}

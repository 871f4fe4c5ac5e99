package blocks

import (
	"strings"
	"unsafe"
)

// Raw returns an empty buffer of new memory with a capacity of n bytes. Unlike make, it does not clear the memory, which takes as long as
// to fill it. So the capacity can have any old data of the process: fill it before you read it or pass it on. Do not give it to Put.
func Raw(n int) []byte {
	var b strings.Builder // the standard library has no other way to get such memory
	b.Grow(n)
	b.WriteByte(0)                                            // an empty string has no address
	return unsafe.Slice(unsafe.StringData(b.String()), n)[:0] //nolint:gosec // G103: the Builder has room for n bytes, and nobody has its string
}

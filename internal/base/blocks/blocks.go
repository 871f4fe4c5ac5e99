// Package blocks lends buffers of one size to code that reads or writes large messages. A connection holds a block only while it
// transfers such a message, so an idle connection needs none, and a busy one allocates none. The garbage collector frees the blocks
// that are not in use.
package blocks

import "sync"

// Size is the capacity of a block in bytes. A payload of 64 KiB fits into it with its headers.
const Size = 72 << 10

var free = sync.Pool{New: func() any { return new([Size]byte) }}

// Get returns an empty block. Its capacity can have the data of an earlier user.
func Get() []byte {
	return free.Get().(*[Size]byte)[:0] //nolint:forcetypeassert // the pool has no other type
}

// Put takes back a block that Get has returned. The caller must not use it any more. Put ignores a buffer of another capacity.
func Put(b []byte) {
	if cap(b) == Size {
		free.Put((*[Size]byte)(b[:Size]))
	}
}

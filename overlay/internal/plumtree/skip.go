package plumtree

// Skip leaves out a sequence number of a stream. After the next broadcast, all other nodes report a gap.
func (t *Tree) Skip(streamNo uint8) { t.streams[streamNo].seq++ }

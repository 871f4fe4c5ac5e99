package overlaytest

import (
	"io"

	"github.com/starlingmesh/starling/overlay/internal/link"
	"github.com/starlingmesh/starling/overlay/internal/state/shared"
	"github.com/starlingmesh/starling/overlay/peer"
)

// SharedStore has the entries of one node that belong to no node.
type SharedStore = shared.Store

// SharedConfig has the limits of a SharedStore.
type SharedConfig = shared.Config

// SharedDefaults returns the limits of a sidecar.
func SharedDefaults() SharedConfig { return shared.Default() }

// NewSharedStore returns an empty store of the node self.
func NewSharedStore(cfg SharedConfig, self peer.ID) *SharedStore { return shared.New(cfg, self) }

// WriteFrame writes one frame of the protocol between nodes.
func WriteFrame(w io.Writer, frame []byte) error { return link.WriteFrame(w, frame) }

// ReadFrame reads one frame. It can read further bytes, which are lost.
func ReadFrame(r io.Reader) ([]byte, error) { return link.NewFrames(r).Next() }

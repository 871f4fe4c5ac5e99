package buckets

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/internal/base/panics"
	"github.com/starlingmesh/starling/internal/base/quota"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/api/permit"
)

const (
	// WritesPerSecond and BytesPerSecond limit the writes of the applications of one node, because each of them goes to all nodes.
	WritesPerSecond = 10_000
	BytesPerSecond  = 2 << 20
	// requestsMax is the maximum number of requests of one user that stay open.
	requestsMax = 1024
)

// Mesh is the part of the overlay that the package uses.
type Mesh interface {
	// Submit gives an input to the event loop of the overlay and returns immediately. Inputs keep their order. The inputs are WriteState and WriteShared.
	Submit(in protocol.Input)
	// Roster returns the members that this node knows. It is never nil and never changes.
	Roster() *protocol.Roster
}

// Config has what the service needs from other parts of the sidecar.
type Config struct {
	// Life is the life cycle of the node. nil means that it has joined.
	Life *life.Cycle
	// Permit decides which users may read and write. nil allows everything.
	Permit *permit.Policy
	// Memory limits the responses with whole buckets. nil means no limit.
	Memory *memory.Budget
	// Groups are the state groups of this node.
	Groups []string
	// Alive returns the number of living members. It may be nil if Life is.
	Alive func() int
	// NoMajority returns why this node does not see more than half of the members, or an empty string.
	NoMajority func() string
	// MayBeOutvoted reports whether the members that do not respond can have a majority. nil means always.
	MayBeOutvoted func() bool
	// SidesJoin reports whether a partition has just ended. nil means never.
	SidesJoin func() bool
	// Log must not block. It may be nil.
	Log *slog.Logger
	// Pauses returns how often the node has stood still for seconds. nil means never.
	Pauses func() uint64
	// AskAll passes a question to Service.Answer of all other members, and returns the answers that arrive. nil means that there are none.
	AskAll func(ctx context.Context, question []byte) (answers [][]byte, err error)
	// Panics recovers the goroutines of the service.
	Panics panics.Handler
}

// Service is the replicated state for local applications. Its methods are safe for concurrent use.
type Service struct {
	cfg     Config
	mesh    Mesh
	process string // identifies this process in revisions
	store   *Store // has its own lock
	began   time.Time

	// mu guards the rest. The event loop of the overlay needs it, so nothing slow may run while it is held.
	mu      sync.Mutex
	closed  bool
	lastRef uint64
	writes  map[uint64]*write // that the overlay has not confirmed
	pace    *quota.Pace
	held    holdings
	holders uint64 // number of holders so far
	expiry  *time.Timer
	open    map[*request]struct{}
	openOf  *quota.Users
	roles   map[string]*application // the roles that local applications have applied for
	asked   uint64                  // the highest turn with which another node has asked for rivals
}

// New returns a Service without entries. It starts no goroutines.
func New(mesh Mesh, cfg Config) *Service {
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	if cfg.MayBeOutvoted == nil {
		cfg.MayBeOutvoted = func() bool { return true }
	}
	if cfg.SidesJoin == nil {
		cfg.SidesJoin = func() bool { return false }
	}
	if cfg.Pauses == nil {
		cfg.Pauses = func() uint64 { return 0 }
	}
	return &Service{
		cfg: cfg, mesh: mesh, process: fmt.Sprintf("%x-", time.Now().UnixNano()), store: NewStore(), writes: map[uint64]*write{},
		pace: quota.NewPace(WritesPerSecond, BytesPerSecond), held: newHoldings(), open: map[*request]struct{}{}, openOf: quota.New(requestsMax),
		roles: map[string]*application{}, began: time.Now(),
	}
}

// Handle processes an output of the overlay. The event loop calls it with each StateWritten, StateChanged, SharedChanged and MembersChanged, in order.
func (s *Service) Handle(out protocol.Output) {
	switch out := out.(type) {
	case protocol.StateWritten:
		s.written(out)
	case protocol.StateChanged:
		s.store.Apply(out.Changes)
	case protocol.SharedChanged:
		s.store.ApplyShared(out.Entries)
		s.store.ApplyDeleted(out.Deleted)
	case protocol.MembersChanged:
		s.store.MembersChanged(time.Now(), out.Changes, s.mesh.Roster())
	default:
	}
}

// Close ends all open requests and writes with the reason api.ShuttingDown.
func (s *Service) Close() {
	s.mu.Lock()
	s.closed = true
	for r := range s.open {
		r.cancel(api.ErrShuttingDown())
	}
	if s.expiry != nil {
		s.expiry.Stop()
	}
	writes := s.writes
	s.writes = nil
	s.mu.Unlock()
	for _, w := range writes {
		w.done(api.ErrShuttingDown())
	}
}

// request is a request that stays open.
type request struct{ cancel context.CancelCauseFunc }

// begin returns a context that also ends when the service is closed. The caller must call end.
func (s *Service) begin(ctx context.Context) (during context.Context, end func(), err *api.Error) {
	uid := api.UserOf(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, nil, api.ErrShuttingDown()
	}
	if !s.openOf.Take(uid) {
		return nil, nil, api.Errorf(api.TooManyWatchers, "the applications of uid %d have %d open requests for the replicated state and cannot have more; share one watch within a process", uid, s.openOf.Of(uid))
	}
	during, cancel := context.WithCancelCause(ctx)
	r := &request{cancel}
	s.open[r] = struct{}{}
	return during, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.open, r)
		s.openOf.Give(uid)
		cancel(nil)
	}, nil
}

// checkName checks a bucket and a key, and returns the key in the overlay.
func checkName(bucket, key string) (full string, err *api.Error) {
	if why := api.CheckName(bucket); why != "" {
		return "", api.Errorf(api.BadRequest, "bucket %.40q %s", bucket, why)
	}
	if strings.Contains(bucket, "/") {
		return "", api.Errorf(api.BadRequest, "bucket %.40q must not contain a slash", bucket)
	}
	full = FullKey(bucket, key)
	if key == "" {
		return "", api.Errorf(api.BadRequest, "key must not be empty")
	}
	if why := api.CheckName(full); why != "" {
		return "", api.Errorf(api.BadRequest, "bucket %.40q and key %.40q together %s", bucket, key, why)
	}
	return full, nil
}

// Package page serves a page for browsers that shows the state of the cluster as the local node sees it. The page is closed until an
// operator opens it, and closes again when it is not used. It changes nothing, and it does not decide what is a problem.
//
// The page has an address that contains a secret, on a port that only this machine can reach. Another user, an application, or a page of
// another site in the same browser does not know the secret, so that it gets nothing, also by DNS rebinding.
//
// A browser gets the whole state once and then, each second, what has changed (see state). Everything that other nodes and applications have
// written is untrusted: the browser shows it as text only, and the Content-Security-Policy allows no code in it.
//
// This package is not public API, and can change in any release.
package page

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/sock"
	"github.com/starlingmesh/starling/node/health"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Node provides what the page shows.
type Node interface {
	// Ask requests the statistics of all members, with top.Method.
	Ask(context.Context) (*starlingv1.MulticallResponse, error)
	// List returns the topics and buckets.
	List(context.Context) *Lists
	// Look returns the present state. poll has the response to the last Ask.
	Look(ctx context.Context, poll Poll) (*View, error)
}

const (
	// refreshEvery is the time between two updates in a browser.
	refreshEvery = time.Second
	// askEvery is the time between two requests to all members while a browser shows the page.
	askEvery = 5 * time.Second
	// writeTimeout is how long a browser may take to receive an update.
	writeTimeout = 10 * time.Second
)

// Page is the page of one node. Run must be called once.
type Page struct {
	Calls Recorder // observes the calls of the node while the page is open

	node   Node
	log    *slog.Logger
	listen func(context.Context) (net.Listener, error)
	opened chan *opening // to Run; with room for one, because there is at most one

	mu   sync.Mutex // guards the rest
	open *opening   // nil while the page is closed
	done bool       // Run has ended
}

// New returns a closed page.
func New(node Node, log *slog.Logger) *Page {
	return &Page{node: node, log: log, listen: listenLocally, opened: make(chan *opening, 1)}
}

// connectionsMax is the maximum number of open connections.
const connectionsMax = 64

// listenLocally opens a free port that only this machine can reach. `kubectl port-forward` reaches it, too.
func listenLocally(ctx context.Context) (net.Listener, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	return sock.Limit(l, connectionsMax), nil
}

// opening is the time between Open and the end of the page.
type opening struct {
	listener net.Listener
	secret   string
	viewed   chan struct{} // a browser has begun to show the page; with room for one

	mu      sync.Mutex // guards the rest
	keep    time.Duration
	viewers int
	last    time.Time // when the number of viewers changed
	poll    Poll
	view    health.View
	nodes   map[string]*health.NodeSample // from the poll, by ID
	lists   state                         // from the last List
	state   state
	stateAt time.Time
}

// Open opens the page, if it is closed, and returns its address. The page closes when no browser has shown it for the time keep.
func (p *Page) Open(ctx context.Context, keep time.Duration) (url string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done {
		return "", errors.New("the sidecar is shutting down")
	}
	if p.open == nil {
		l, err := p.listen(ctx)
		if err != nil {
			return "", fmt.Errorf("open a port for the page: %w", err)
		}
		p.open = &opening{listener: l, secret: rand.Text(), viewed: make(chan struct{}, 1)}
		p.Calls.start()
		p.opened <- p.open
		p.log.Info("page opened", "addr", l.Addr().String())
	}
	o := p.open
	o.mu.Lock()
	defer o.mu.Unlock()
	o.keep, o.last = max(o.keep, keep), time.Now()
	return fmt.Sprintf("http://%s/%s/", o.listener.Addr(), o.secret), nil
}

// Run serves the page whenever it is open. It returns when ctx ends.
func (p *Page) Run(ctx context.Context) error {
	for {
		select {
		case o := <-p.opened:
			if err := p.serve(ctx, o); err != nil {
				p.log.Warn("page closed after an error; `starling page` opens it again", "err", err)
			}
		case <-ctx.Done():
			p.mu.Lock()
			defer p.mu.Unlock()
			if p.done = true; p.open != nil {
				_ = p.open.listener.Close() // opened, and not served yet
			}
			return nil
		}
	}
}

// serve serves the page until it closes.
func (p *Page) serve(ctx context.Context, o *opening) error {
	ctx, cancel := context.WithCancel(ctx)
	server := &http.Server{
		Handler: p.handler(o), ReadTimeout: writeTimeout, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		p.askUntilUnused(ctx, o)
		_ = server.Close()
	})
	err := server.Serve(o.listener)
	cancel()
	wg.Wait()
	p.close(o)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// askUntilUnused asks all members for their statistics while a browser shows the page. It returns when the page is to be closed.
func (p *Page) askUntilUnused(ctx context.Context, o *opening) {
	tick := time.Tick(askEvery)
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.viewed:
		case <-tick:
		}
		if viewers, unused := o.use(); unused {
			p.log.Info("page closed, because no browser showed it for a while; `starling page` opens it again")
			return
		} else if viewers == 0 {
			continue
		}
		var asking sync.WaitGroup // a member that hangs delays both
		asking.Go(func() { p.ask(ctx, o) })
		p.list(ctx, o)
		asking.Wait()
	}
}

func (p *Page) ask(ctx context.Context, o *opening) {
	began := time.Now()
	replies, err := p.node.Ask(ctx)
	if err != nil {
		p.log.Debug("the page cannot call the members", "err", err)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.poll, o.nodes = Poll{Began: began, Replies: replies}, nil
}

func (p *Page) list(ctx context.Context, o *opening) {
	lists, err := p.node.List(ctx).describe()
	if err != nil {
		p.log.Debug("the page cannot show topics or buckets", "err", err)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lists = lists
}

// use returns the number of browsers that show the page, and whether the page has been unused for its whole time, so that it is to be closed.
func (o *opening) use() (viewers int, unused bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.viewers, o.viewers == 0 && time.Since(o.last) >= o.keep
}

func (p *Page) close(o *opening) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = o.listener.Close() // after an error of the server it may be open
	p.open = nil
	p.Calls.stop()
}

//go:embed files
var embedded embed.FS

// securityHeaders allow only files and data from this page. Trusted types prevent that a script creates elements from text.
var securityHeaders = map[string]string{
	"Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
	"Referrer-Policy":              "no-referrer", // the address contains the secret
	"X-Content-Type-Options":       "nosniff",
	"Cross-Origin-Resource-Policy": "same-origin",
	"Cross-Origin-Opener-Policy":   "same-origin",
	"Cache-Control":                "no-store",
}

func (p *Page) handler(o *opening) http.Handler {
	files, err := fs.Sub(embedded, "files")
	if err != nil {
		panic(err) // the folder is part of the program
	}
	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServerFS(files))
	mux.HandleFunc("GET /events", func(w http.ResponseWriter, r *http.Request) { p.stream(w, r, o) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, value := range securityHeaders {
			w.Header().Set(name, value)
		}
		secret, _, hasSlash := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		if subtle.ConstantTimeCompare([]byte(secret), []byte(o.secret)) != 1 {
			http.Error(w, "This address is not valid, or no longer valid. `starling page` prints the present address.", http.StatusNotFound)
			return
		}
		if !hasSlash { // the page's files have relative addresses
			http.Redirect(w, r, "/"+o.secret+"/", http.StatusFound)
			return
		}
		http.StripPrefix("/"+secret, mux).ServeHTTP(w, r)
	})
}

package gateway

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"sync/atomic"
)

// A cache holds URLs such as /100%, which net/http refuses before it calls a handler. So the connection hides the
// percent signs of such a URL from the server, and the handler restores them.

type tolerantListener struct{ net.Listener }

// Accept returns a *tolerantConn.
func (l tolerantListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &tolerantConn{Conn: c}, nil
}

// A tolerantConn changes only a request line that arrives in one piece after the last response. The server refuses
// other invalid URLs with status 400.
type tolerantConn struct {
	net.Conn
	isAtStart atomic.Bool            // the next bytes begin a request
	original  atomic.Pointer[string] // the URL that was changed
}

// requestLine also matches without the first byte, which the server can read before it is idle.
var requestLine = regexp.MustCompile(`^[\r\n]*[A-Z_-]* (\S+) HTTP/1\.[01]\r?\n`)

// Read replaces the percent signs of an invalid URL.
func (c *tolerantConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && e.Conn != nil { // net/http cannot see the TLS below
		_, _ = io.WriteString(e.Conn, "HTTP/1.0 400 Bad Request\r\n\r\nThe gateway uses TLS; send the request with https.\n")
	}
	isAtStart := c.isAtStart.Swap(false)
	if !isAtStart {
		return n, err
	}
	if match := requestLine.FindSubmatch(p[:n]); match != nil {
		target := string(match[1])
		if _, invalid := url.ParseRequestURI(target); invalid != nil {
			c.original.Store(&target)
			copy(match[1], bytes.ReplaceAll(match[1], []byte("%"), []byte("_")))
		}
	}
	return n, err
}

// CloseWrite lets the server deliver a refusal to a client that still sends.
func (c *tolerantConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// NetConn returns the connection below.
func (c *tolerantConn) NetConn() net.Conn { return c.Conn }

// expectRequest follows the state of a connection.
func expectRequest(c net.Conn, state http.ConnState) {
	if tolerant, ok := c.(*tolerantConn); ok {
		tolerant.isAtStart.Store(state == http.StateNew || state == http.StateIdle)
	}
}

// restoreTarget sets r.RequestURI to the URL that the caller has sent.
func restoreTarget(r *http.Request) {
	c, ok := r.Context().Value(connKey{}).(*tolerantConn)
	if !ok {
		return
	}
	c.isAtStart.Store(false) // the server may have had the request in its buffer, so that the next bytes are its body
	if target := c.original.Swap(nil); target != nil {
		r.RequestURI = *target
	}
}

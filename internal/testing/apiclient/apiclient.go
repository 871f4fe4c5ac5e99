// Package apiclient gives tests a client for the generated services of a sidecar.
package apiclient

import (
	"net/http"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
)

// New returns a client that sends its requests through web, and accepts responses of any size.
func New(web *http.Client, options ...connecthttp.Option) *connect.Client {
	options = append(options, connecthttp.WithReadMaxBytes(0))
	return connect.NewClient(connecthttp.NewTransport(web, "http://localhost", options...))
}

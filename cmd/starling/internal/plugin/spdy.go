package plugin

import (
	"errors"
	"io"
	"net/http"
	"net/url"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/httpstream" //nolint:staticcheck // spdy.Upgrader has its types
	protocols "k8s.io/apimachinery/pkg/util/remotecommand"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/transport/spdy"
)

// When a SPDY connection breaks, its streams end without an error, and client-go reports that the command has
// succeeded. Since version 4 of the protocol, even a success has a status, so this file makes its absence an error.

var errNoStatus = errors.New("the connection ended before the command's exit code arrived; the command may have run")

func newSPDYExecutor(config *rest.Config, to *url.URL) (remotecommand.Executor, error) {
	transport, upgrader, err := spdy.RoundTripperFor(config)
	if err != nil {
		return nil, err
	}
	return remotecommand.NewSPDYExecutorForTransports(transport, statusUpgrader{upgrader}, http.MethodPost, to)
}

type statusUpgrader struct{ spdy.Upgrader }

func (u statusUpgrader) NewConnection(r *http.Response) (httpstream.Connection, error) {
	conn, err := u.Upgrader.NewConnection(r)
	version := r.Header.Get(httpstream.HeaderProtocolVersion)
	if err != nil || (version != protocols.StreamProtocolV4Name && version != protocols.StreamProtocolV5Name) {
		return conn, err
	}
	return statusConnection{conn}, nil
}

type statusConnection struct{ httpstream.Connection }

func (c statusConnection) CreateStream(header http.Header) (httpstream.Stream, error) {
	stream, err := c.Connection.CreateStream(header)
	if err != nil || header.Get(corev1.StreamType) != corev1.StreamTypeError {
		return stream, err
	}
	return &statusStream{Stream: stream}, nil
}

type statusStream struct {
	httpstream.Stream

	received int // bytes
}

func (s *statusStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	s.received += n
	if errors.Is(err, io.EOF) && s.received == 0 {
		return 0, errNoStatus
	}
	return n, err
}

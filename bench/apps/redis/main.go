// Command redis is the benchmark application for publish and subscribe with Redis. Each subscription has its own connection,
// which is the best case for a topic next to a slow one.
//
//	redis SOCKET
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"sync"

	"github.com/starlingmesh/starling/bench/load"
)

// connection speaks the part of the protocol RESP that publish and subscribe need.
type connection struct {
	mu     sync.Mutex // guards a command and its reply
	socket net.Conn
	in     *bufio.Reader
}

func dial(ctx context.Context) (*connection, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "unix", os.Args[1])
	return &connection{socket: socket, in: bufio.NewReader(socket)}, err
}

// do sends a command, and waits for its reply.
func (c *connection) do(words ...string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	command := fmt.Appendf(nil, "*%d\r\n", len(words))
	for _, word := range words {
		command = fmt.Appendf(command, "$%d\r\n%s\r\n", len(word), word)
	}
	if _, err := c.socket.Write(command); err != nil {
		return err
	}
	_, err := c.read()
	return err
}

// read returns a string, or the last element of an array.
func (c *connection) read() (value []byte, err error) {
	var kind rune
	var n int
	if _, err = fmt.Fscanf(c.in, "%c%d\n", &kind, &n); err != nil {
		return nil, err
	}
	if kind == '$' {
		value = make([]byte, n+len("\r\n"))
		_, err = io.ReadFull(c.in, value)
		return value[:n], err
	}
	for i := 0; kind == '*' && i < n && err == nil; i++ {
		value, err = c.read()
	}
	return value, err
}

func subscribe(ctx context.Context, topic string, receive func([]byte)) error {
	c, err := dial(ctx)
	if err == nil {
		err = c.do("SUBSCRIBE", topic)
	}
	if err != nil {
		return err
	}
	go func() { // it ends if Redis disconnects a slow subscriber
		for message, err := c.read(); err == nil; message, err = c.read() {
			receive(message)
		}
	}()
	return nil
}

func main() {
	ctx := context.Background()
	c, err := dial(ctx)
	if err != nil {
		load.Exit(err)
	}
	publish := func(_ context.Context, topic string, payload []byte) error {
		return c.do("PUBLISH", topic, string(payload))
	}
	app := load.Application{
		Subscribe: subscribe, Publish: publish,
		Put: func(ctx context.Context, _ string, value []byte) error { return publish(ctx, load.Timed, value) },
	}
	load.Exit(app.Serve(ctx))
}

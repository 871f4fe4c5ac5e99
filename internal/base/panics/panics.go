// Package panics turns the panic of a goroutine into an error, so that a bug in a node does not crash the program that runs it. It does
// not decide what happens then.
package panics

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
)

// A Handler receives a panic as an error with the stack. Any goroutine can call it. With a nil Handler, a panic crashes the process.
type Handler func(error)

// Recover passes a panic of the calling goroutine to h. It must be called by defer.
func (h Handler) Recover() {
	if h == nil {
		return
	}
	if v := recover(); v != nil {
		h(fmt.Errorf("panic: %v\n\n%s", v, debug.Stack()))
	}
}

// Go is wg.Go for a function whose panic h receives.
func (h Handler) Go(wg *sync.WaitGroup, f func()) {
	wg.Go(func() {
		defer h.Recover()
		f()
	})
}

type key struct{}

// WithHandler returns a context for work whose panics h receives.
func WithHandler(ctx context.Context, h Handler) context.Context {
	return context.WithValue(ctx, key{}, h)
}

// From returns the Handler of WithHandler, or nil.
func From(ctx context.Context) Handler {
	h, _ := ctx.Value(key{}).(Handler)
	return h
}

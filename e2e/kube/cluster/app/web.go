package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// web is an application without Starling code. A request to /stop closes its port, and the process continues.
func web(ctx context.Context) error {
	server := &http.Server{Addr: ":8080", ReadHeaderTimeout: time.Minute}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /cache/clear", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "cleared") })
	mux.HandleFunc("POST /stop", func(http.ResponseWriter, *http.Request) { _ = server.Close() })
	server.Handler = mux
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return pause(ctx)
}

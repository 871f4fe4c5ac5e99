package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/starlingmesh/starling/tests/e2e/kube/cluster/report"
)

// web is an application without Starling code. A request to /stop closes its port, and the process continues.
func web(ctx context.Context) error {
	server := &http.Server{Addr: ":8080", ReadHeaderTimeout: time.Minute}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /cache/clear", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Println("cleared")
		fmt.Fprint(w, "cleared")
	})
	mux.HandleFunc("PURGE /", func(_ http.ResponseWriter, r *http.Request) { fmt.Println("purged", r.URL.Path) })
	mux.HandleFunc("POST /run", func(w http.ResponseWriter, r *http.Request) {
		call, _ := io.ReadAll(r.Body) // after an error, the test finds no run of the call
		pod, _ := os.Hostname()
		if err := tell(r.Context(), report.RanPath, report.Ran{Call: string(call), Node: pod, Name: pod}); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	mux.HandleFunc("POST /stop", func(http.ResponseWriter, *http.Request) { _ = server.Close() })
	server.Handler = mux
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return pause(ctx)
}

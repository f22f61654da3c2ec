package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"runtime/pprof"
	"time"
)

// goroutines writes the goroutine stacks of this process, with identical stacks merged.
func (s *Server) goroutines(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_ = pprof.Lookup("goroutine").WriteTo(w, 1) // fails if the client is gone
}

const (
	logReaders     = 4 // clients that may read the log at the same time, each its own copy
	logReadTimeout = 30 * time.Second
)

// log writes the newest lines of this process's log.
func (s *Server) log(w http.ResponseWriter, _ *http.Request) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(logReadTimeout)) // fails only in tests
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(s.cfg.Log()) // fails if the client is gone
}

// Raw returns a node's response body. If the status is not 200, as for a failed /readyz, the error contains the body.
func (c *Client) Raw(ctx context.Context, addr, path string) ([]byte, error) {
	return c.getRaw(ctx, addr, path, nil)
}

func (c *Client) getRaw(ctx context.Context, addr, path string, q url.Values) ([]byte, error) {
	raw, err := c.ask(ctx, addr, path, q)
	if err != nil {
		return nil, fmt.Errorf("ask %s for %s: %w", addr, path, err)
	}
	return raw, nil
}

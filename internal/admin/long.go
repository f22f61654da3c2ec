package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// keepAliveInterval is the interval of the keep-alive lines.
const keepAliveInterval = 2 * time.Second

// errCutShort is returned if a node's response ends before its result.
var errCutShort = errors.New("the outcome is not known")

// longLine is one line of the response to a slow request. It is empty until the result or the error is known.
type longLine[T any] struct {
	Result *T     `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
}

// handleLong responds with keep-alive lines, and last with the result or the error. The header goes out first, so the code is 200
// whatever the outcome. A client that gets no last line does not know the outcome.
func handleLong[T any](do func(context.Context, url.Values) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/x-ndjson")
		w.WriteHeader(http.StatusOK)
		lines := json.NewEncoder(w)
		say := func(l longLine[T]) {
			_ = lines.Encode(l) // if the client is gone, the request's context ends
			_ = http.NewResponseController(w).Flush()
		}
		done := make(chan longLine[T], 1)
		go func() {
			if result, err := do(r.Context(), r.URL.Query()); err != nil {
				done <- longLine[T]{Error: err.Error()}
			} else {
				done <- longLine[T]{Result: &result}
			}
		}()
		beat := time.Tick(keepAliveInterval)
		for {
			say(longLine[T]{})
			select {
			case <-beat:
			case l := <-done:
				say(l)
				return
			}
		}
	}
}

// askLong sends a POST to a handleLong route, skips the keep-alive lines, and returns the result or the node's error.
func askLong[T any](ctx context.Context, c *Client, addr, path string, q url.Values) (*T, error) {
	resp, err := c.do(ctx, http.MethodPost, addr, path, q)
	if err != nil {
		return nil, fmt.Errorf("ask %s: %w", addr, err)
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxResponse)
	for lines.Scan() {
		var l longLine[T]
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return nil, fmt.Errorf("ask %s: %w", addr, err)
		}
		switch {
		case l.Error != "":
			return nil, errors.New(strings.TrimSpace(l.Error))
		case l.Result != nil:
			return l.Result, nil
		}
	}
	return nil, fmt.Errorf("ask %s: %w: %w", addr, errCutShort, cmp.Or(lines.Err(), io.ErrUnexpectedEOF))
}

package admin

import (
	"compress/gzip"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime/pprof"
	"testing"
)

func TestProfile(t *testing.T) {
	s := New(Config{}, nil, nil, nil)
	ask := func(ctx context.Context, seconds string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		s.http.Handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/profile?seconds="+seconds, nil))
		return w
	}
	for _, seconds := range []string{"0", "-1", "61", "NaN", "Inf", "soon"} {
		if w := ask(t.Context(), seconds); w.Code != http.StatusBadRequest {
			t.Errorf("seconds=%s: status %d", seconds, w.Code)
		}
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	ask(gone, "60") // ends with its client, and frees the profiler
	if _, err := gzip.NewReader(ask(t.Context(), "0.01").Body); err != nil {
		t.Errorf("the answer is no profile: %v", err)
	}
	if err := pprof.StartCPUProfile(io.Discard); err != nil {
		t.Fatal(err)
	}
	defer pprof.StopCPUProfile()
	if w := ask(t.Context(), "1"); w.Code != http.StatusConflict {
		t.Errorf("beside another profile: status %d", w.Code)
	}
}

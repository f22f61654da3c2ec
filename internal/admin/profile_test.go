package admin

import (
	"compress/gzip"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime/pprof"
	"runtime/trace"
	"strings"
	"testing"
	"testing/synctest"
	"time"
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

func TestTrace(t *testing.T) {
	w := httptest.NewRecorder()
	New(Config{}, nil, nil, nil).http.Handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/trace?seconds=0.01", nil))
	if header, _, _ := strings.Cut(w.Body.String(), "\x00"); !strings.HasSuffix(header, " trace") || trace.IsEnabled() {
		t.Errorf("status %d, a body that begins with %.20q, and the tracer runs: %t", w.Code, header, trace.IsEnabled())
	}
}

func TestRecordingEndsWhenItIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := func(w io.Writer) error {
			_, err := w.Write(make([]byte, largestTrace))
			return err
		}
		began := time.Now()
		record(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "GET", "/trace?seconds=60", nil), start, func() {})
		if took := time.Since(began); took != 0 {
			t.Errorf("it went on for %s", took)
		}
	})
}

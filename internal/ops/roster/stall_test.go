package roster

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/admin"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

func TestOnlyACopyThatAdvancesRestartsTheTimeout(t *testing.T) {
	for rate, want := range map[float64]time.Duration{0: 10 * time.Minute, 1: 19 * time.Minute} {
		copying := status.Node{ID: 2, Alive: true, Recovery: &monitor.RecoveryReport{Copy: &monitor.CopyReport{BytesPerSecond: rate}}}
		node := &fakeNode{others: []status.Node{copying}}
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Connection", "close") // an open socket stops simulated time
			node.ServeHTTP(w, r)
		}))
		t.Cleanup(s.Close)

		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := stall.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()

			watch.Pause(ctx, 9*time.Minute)
			copied(ctx, admin.NewClient(nil), s.URL, 2)
			<-ctx.Done()
			if took := time.Since(began); took != want {
				t.Errorf("at %.0f bytes a second it gives up after %s", rate, took)
			}
		})
	}
}

package roster

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

func TestOnlyACopyThatAdvancesRestartsTheTimeout(t *testing.T) {
	for rate, want := range map[float64]time.Duration{0: 10 * time.Minute, 1: 19 * time.Minute} {
		copying := status.Node{ID: 2, Alive: true, Recovery: &announce.RecoveryReport{Copy: &announce.CopyReport{BytesPerSecond: rate}}}
		cfg := Config{Waiting: func(string, int) {}}

		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := stall.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()

			watch.Pause(ctx, 9*time.Minute)
			cfg.reportWait(ctx, Step{}, nil, &status.Cluster{Nodes: []status.Node{copying}})
			<-ctx.Done()
			if took := time.Since(began); took != want {
				t.Errorf("at %.0f bytes a second it gives up after %s", rate, took)
			}
		})
	}
}

package raftnode

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// loggedLines collects what a logger writes.
type loggedLines struct {
	mu    sync.Mutex
	lines []string
}

func (w *loggedLines) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, strings.Join(strings.Fields(string(p)), " "))
	return len(p), nil
}

func (w *loggedLines) logger(level hclog.Level) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Output: w, Level: level, DisableTime: true})
}

func (w *loggedLines) with(part string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.lines), func(s string) bool { return !strings.Contains(s, part) })
}

func TestRepeatedElectionsOfAnIsolatedNodeAreCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const line = "Election timeout reached"
		var out loggedLines
		c := newTestCluster(t, 3, func(cfg *Config) {
			if cfg.NodeID == 1 {
				cfg.Logger = out.logger(hclog.Info)
			}
		})
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(2, 3)
		<-time.After(20 * time.Second) // simulated time, in which several elections time out
		c.stop(1)
		for group := range 2 {
			got := out.with(fmt.Sprintf("raft.g%d: %s", group, line))
			if n := len(got); n < 2 || strings.Contains(got[0], "repeated=") || !strings.Contains(got[n-1], "repeated=") {
				t.Errorf("group %d: want the line, and its count when the node stops: %q", group, got)
			}
		}
	})
}

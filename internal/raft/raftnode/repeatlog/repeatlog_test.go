package repeatlog

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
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

func TestRepeatedLinesAreCounted(t *testing.T) {
	var out loggedLines
	l, now := New(out.logger(hclog.Info)), time.Now()
	l.now = func() time.Time { return now }
	for range 5 {
		l.Warn("lost", "peer", 2)
		l.Warn("lost", "peer", 3)
	}
	l.Error("once")
	now = now.Add(repeatInterval)
	l.Warn("lost", "peer", 2)
	l.Error("once")
	l.Info("entering leader state")
	l.Info("entering leader state")
	l.Warn("lost", "peer", 2)
	want := []string{"[WARN] lost: peer=2", "[WARN] lost: peer=3", "[ERROR] once",
		"[WARN] lost: peer=2 repeated=4", "[WARN] lost: peer=3 repeated=4", "[ERROR] once",
		"[WARN] lost: peer=2 repeated=1", "[INFO] entering leader state", "[INFO] entering leader state", "[WARN] lost: peer=2"}
	if got := out.with(""); !slices.Equal(got, want) {
		t.Errorf("logged\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestRepeatedLinesTakeBoundedMemory(t *testing.T) {
	var out loggedLines
	l := New(out.logger(hclog.Info))
	for i := range 3 * maxRepeatLines {
		l.Info("line", "n", i)
		l.Info("line", "n", i)
	}
	if len(l.lines) > maxRepeatLines {
		t.Errorf("%d lines are remembered", len(l.lines))
	}
	l.Flush()
	if got := len(out.with("repeated=1")); got != 3*maxRepeatLines {
		t.Errorf("%d counts, want %d", got, 3*maxRepeatLines)
	}
}

func TestRepeatedLinesAreAllLoggedForDebugging(t *testing.T) {
	var out loggedLines
	l := New(out.logger(hclog.Debug))
	l.Warn("lost")
	l.Warn("lost")
	if got := out.with("lost"); len(got) != 2 {
		t.Errorf("logged %q", got)
	}
}

func TestSnapshotWithNothingNewIsNoError(t *testing.T) {
	var out strings.Builder
	log := New(hclog.New(&hclog.LoggerOptions{Output: &out}))
	log.Error("failed to take snapshot", "error", raft.ErrNothingNewToSnapshot, "servers", []string{"values need not be comparable"})
	if out.Len() > 0 {
		t.Errorf("logged %q", out.String())
	}
	log.Error("failed to take snapshot", "error", raft.ErrRaftShutdown)
	if !strings.Contains(out.String(), "[ERROR]") {
		t.Errorf("another failure is logged as %q", out.String())
	}
}

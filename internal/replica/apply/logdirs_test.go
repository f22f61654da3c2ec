package apply

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/broker"
)

// telling is a broker that reports its log directories.
type telling struct {
	*local
	dir string
}

func (b *telling) LogDirs(_ context.Context, _ string, partitions int32) ([]broker.LogDir, error) {
	return []broker.LogDir{{Path: "/nowhere"}, {Path: b.dir, Partitions: allOf(partitions)}}, nil
}

func allOf(n int32) (out []int32) {
	for p := range n {
		out = append(out, p)
	}
	return out
}

// The reported directories are flushed if they have the broker's topics, not another broker's.
func TestLogDirsAreFound(t *testing.T) {
	for _, ours := range []bool{true, false} {
		t.Run(fmt.Sprintf("ours=%v", ours), func(t *testing.T) {
			dir := t.TempDir()
			w := &world{}
			w.setUp(t, 1, func(c *Config) {
				trusting(c)
				c.Broker, c.TrustAfter = &telling{c.Broker.(*local), dir}, testWait*10
			})
			synced := make(chan []string, 100)
			w.stop()
			w.edit = func(a *wired) {
				a.flusher.sync = func(dirs []string) error { synced <- dirs; return nil }
			}
			w.start()
			w.open(1, 1, "a", 0)
			w.settled()
			info, err := w.local.Topic(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			if !ours {
				info.UUID[0]++
			}
			part := filepath.Join(dir, "a-0")
			text := fmt.Sprintf("version: 0\ntopic_id: %s\n", base64.RawURLEncoding.EncodeToString(info.UUID[:]))
			if err := os.Mkdir(part, 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(part, "partition.metadata"), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			got := w.applier.findLogDirs(t.Context())
			if ours != (len(got) == 2) {
				t.Fatalf("found %v", got)
			}
			if !ours {
				return
			}
			w.applier.flusher.searchDone <- got // as a search does
			w.send(tpA, 3)
			if dirs := <-synced; len(dirs) != 2 || dirs[1] != dir {
				t.Errorf("flushed were %v", dirs)
			}
			w.await("the log is trusted", func() bool { return len(w.logs[1].trusts()) > 0 })

			stale := newFlusher(w.applier.Applier)
			stale.dirs, stale.sync = []string{t.TempDir()}, func([]string) error { return nil }
			stale.flush(time.Now())
			if err := <-stale.done; !errors.Is(err, errForeignDirs) {
				t.Errorf("a flush of configured directories that are not the broker's ends with %v", err)
			}

			// Another broker has taken its place: the directory is still there, with the old one's topic.
			if err := os.WriteFile(filepath.Join(part, "partition.metadata"), []byte("version: 0\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			fl := newFlusher(w.applier.Applier)
			fl.dirs, fl.searchedAt, fl.sync = got, time.Now(), func([]string) error { return nil }
			fl.flush(time.Now())
			fl.flushed(<-fl.done)
			if fl.dirs != nil {
				t.Errorf("a flush of %v still counts", fl.dirs)
			}
		})
	}
}

// A failure that lasts must let batches grow old, or the Raft log would never be trimmed.
func TestOnlyTheFirstFailedFlushResetsTheAge(t *testing.T) {
	a := wire(Config{Logger: hclog.NewNullLogger()})
	f := new(feeder)
	a.feeders = map[uint32]*feeder{1: f}
	a.flusher.flushed(errForeignDirs)
	a.flusher.flushed(errForeignDirs)
	if n := f.checkpoints.invalidations.Load(); n != 1 {
		t.Errorf("the age was reset %d times", n)
	}
}

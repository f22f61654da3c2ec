package raftnode

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/logsize"
	"lockstep/internal/raft/raftnode/snapstore"
)

func bothStores(t *testing.T, f func(*testing.T, string)) {
	for _, kind := range []string{StoreWAL, StoreBoltDB} {
		t.Run(kind, func(t *testing.T) { t.Parallel(); f(t, kind) })
	}
}

func encoded(g *Group) (raw []byte) {
	g.Read(func(s *fsm.Group) { raw = s.Encode() })
	return raw
}

// The log is trimmed up to the checkpoint and no further. After a restart the snapshot and the
// remaining log give the same state.
func TestLogIsTrimmedToCheckpoint(t *testing.T) {
	bothStores(t, func(t *testing.T, kind string) {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 1, smallLogs(kind))
			c.start(1)
			c.waitReady()
			c.openLoad()
			g := c.nodes[1].Group(1)
			early := newLogReader(t, g)
			c.load(2<<20, 8<<10)
			c.eventually("a snapshot is taken", func() (bool, string) { return g.LogStatus().SnapshotIndex > 0, "none" })
			if st := g.LogStatus(); st.FirstIndex != 1 || st.RetainedBytes < 2<<20 || st.CheckpointIndex != 0 {
				t.Fatalf("without a checkpoint the log is %+v", st)
			}
			half := g.Log().Applied().Get() / 2
			early.follow(half)
			early.setCheckpoint()
			c.load(2<<20, 8<<10)
			c.eventually("the log is trimmed", func() (bool, string) {
				st := g.LogStatus()
				return st.FirstIndex == half+1, fmt.Sprintf("%+v", st)
			})
			c.load(1<<20, 8<<10) // more snapshots are taken
			if st := g.LogStatus(); st.FirstIndex != half+1 || st.CheckpointIndex != half {
				t.Fatalf("the checkpoint is at %d, and the log is %+v", half, st)
			}
			want := encoded(g)
			c.stop(1)
			c.start(1)
			g = c.nodes[1].Group(1)
			c.leader(1)
			if got := encoded(g); !bytes.Equal(withIndex(t, got), withIndex(t, want)) {
				t.Error("the state after the restart is another one")
			}
			late := newLogReader(t, g)
			if late.at != half {
				t.Fatalf("the checkpoint is at %d, want %d", late.at, half)
			}
			late.compareState()
			if late.checkpoints != 1 {
				t.Errorf("the log does not reach back to the checkpoint")
			}
		})
	})
}

// withIndex removes index and clock, which also grow with entries that change nothing.
func withIndex(t *testing.T, raw []byte) []byte {
	t.Helper()
	g, err := fsm.DecodeGroup(raw)
	if err != nil {
		t.Fatal(err)
	}
	g.Index, g.ClockMs = 0, 0
	return g.Encode()
}

// wantGap checks that the log never held the entries between two indexes.
func wantGap(t *testing.T, g *Group, after, upTo uint64) {
	t.Helper()
	for index, want := range map[uint64]bool{1: false, after: false, upTo - 1: true, upTo: true, upTo + 1: false} {
		if got := g.Log().Never(index); got != want {
			t.Errorf("entry %d was never here: %t; the gap is after %d up to %d", index, got, after, upTo)
		}
	}
	if g.Log().Missing() != upTo {
		t.Errorf("the newest missing entry is %d, not %d", g.Log().Missing(), upTo)
	}
}

// A follower was away for so long that the leader's log no longer has its next entry. It gets a
// snapshot, whose state becomes its checkpoint, and reports the gap. It can restart at once.
func TestFollowerBeyondTheLog(t *testing.T) {
	bothStores(t, func(t *testing.T, kind string) {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 3, smallLogs(kind))
			c.start(1, 2, 3)
			c.waitReady()
			c.openLoad()
			c.load(128<<10, 8<<10)
			stale, err := c.nodes[3].Group(1).Log().Applied().Wait(c.ctx(), 10)
			if err != nil {
				t.Fatal(err)
			}
			c.stop(3)
			stop := c.moveCheckpoints(1, 2)
			defer stop()
			c.load(4<<20, 8<<10)
			lead := c.leader(1).Group(1)
			c.eventually("the log is trimmed", func() (bool, string) {
				st := lead.LogStatus()
				return st.FirstIndex > stale+1, fmt.Sprintf("%+v", st)
			})

			c.start(3)
			g := c.nodes[3].Group(1)
			ctx := c.ctx()
			if _, err := g.Log().SnapshotsInstalled().Wait(ctx, 1); err != nil {
				t.Fatal("no snapshot was installed")
			}
			// The leader may trim again meanwhile, and send a second one.
			if _, err := g.Log().Applied().Wait(ctx, lead.Log().Applied().Get()); err != nil {
				t.Fatal("node 3 does not catch up")
			}
			synctest.Wait()
			base, err := g.Log().Checkpoint()
			if err != nil || base.Index <= stale {
				t.Fatalf("the checkpoint is at %d, %v; the snapshot is above %d", base.Index, err, stale)
			}
			c.eventually("the old log is removed", func() (bool, string) {
				st := g.LogStatus()
				return st.CheckpointIndex >= base.Index && (st.FirstIndex == 0 || st.FirstIndex > base.Index), fmt.Sprintf("%+v", st)
			})
			wantGap(t, g, stale, base.Index)
			c.load(64<<10, 8<<10)
			want := lead.Log().Applied().Get()
			if _, err := g.Log().Applied().Wait(ctx, want); err != nil {
				t.Fatal("node 3 does not follow")
			}
			newLogReader(t, g).compareState()

			c.stop(3)
			c.start(3)
			g = c.nodes[3].Group(1)
			wantGap(t, g, stale, base.Index)
			c.load(2<<20, 8<<10)
			if _, err := g.Log().Applied().Wait(ctx, lead.Log().Applied().Get()); err != nil {
				t.Fatal("node 3 does not follow after its restart")
			}
			newLogReader(t, g).compareState()
		})
	})
}

// If the newest snapshot is damaged, the node starts from the one before it, and the log
// reaches back to that.
func TestDamagedSnapshot(t *testing.T) {
	bothStores(t, func(t *testing.T, kind string) {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 1, smallLogs(kind))
			c.start(1)
			c.waitReady()
			c.openLoad()
			stop := c.moveCheckpoints(1)
			c.load(3<<20, 8<<10)
			g := c.nodes[1].Group(1)
			c.eventually("the log is trimmed", func() (bool, string) {
				st := g.LogStatus()
				return st.FirstIndex > 20, fmt.Sprintf("%+v", st)
			})
			stop()
			want := encoded(g)
			c.stop(1)
			newest := g.running.Load().stores.snaps.Last()
			flip(t, filepath.Join(groupDir(c.dataDir(1), 1), snapstore.Dir, newest.ID, "state.bin"), 60)
			c.start(1)
			c.leader(1)
			g = c.nodes[1].Group(1)
			if now := g.running.Load().stores.snaps.Last(); now.Index >= newest.Index {
				t.Fatalf("the damaged snapshot at %d counts: %+v", newest.Index, now)
			}
			if !bytes.Equal(withIndex(t, encoded(g)), withIndex(t, want)) {
				t.Error("the state from the older snapshot is another one")
			}
			f := newLogReader(t, g)
			f.compareState()
			if f.checkpoints != 1 {
				t.Error("the log does not reach back to the older snapshot's checkpoint")
			}
			c.stop(1)

			// The log alone is not enough.
			snaps, err := filepath.Glob(filepath.Join(groupDir(c.dataDir(1), 1), snapstore.Dir, "*", "state.bin"))
			if err != nil || len(snaps) == 0 {
				t.Fatal(snaps, err)
			}
			for _, s := range snaps {
				flip(t, s, 60)
			}
			if _, err := c.open(1); !errors.Is(err, errDamaged) {
				t.Fatalf("a node whose snapshots are all damaged starts: %v", err)
			}
		})
	})
}

func flip(t *testing.T, path string, at int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	if _, err = f.ReadAt(b[:], at); err == nil {
		b[0] ^= 0x40
		_, err = f.WriteAt(b[:], at)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// The disk usage of a group does not grow with the amount of committed data.
func TestDiskIsBounded(t *testing.T) {
	bothStores(t, func(t *testing.T, kind string) {
		c := newTestCluster(t, 1, func(cfg *Config) {
			smallLogs(kind)(cfg)
			cfg.Retention.LogRetainBytes = 1 << 20 // half of it for each group
		})
		c.start(1)
		c.waitReady()
		c.openLoad()
		defer c.moveCheckpoints(1)()
		g := c.nodes[1].Group(1)
		var sizes []int64
		for range 5 {
			c.load(2<<20, 16<<10)
			c.eventually("the log is trimmed", func() (bool, string) {
				st := g.LogStatus()
				return st.LogBytes < 2<<20, fmt.Sprintf("%+v", st)
			})
			if st := g.LogStatus(); st.LogBytes < 512<<10 {
				t.Errorf("less is kept for followers than is asked for: %+v", st)
			}
			g.disk.mu.Lock()
			g.disk.at = time.Time{}
			g.disk.mu.Unlock()
			sizes = append(sizes, g.LogStatus().DiskBytes)
		}
		t.Logf("%s: bytes on disk after every 2 MiB: %d", kind, sizes)
		if last := sizes[len(sizes)-1]; last > 5<<20 {
			t.Errorf("%d bytes on disk for 10 MiB committed", last)
		}
	})
}

// While the log is over its limit, the leader accepts no records. It accepts them again when
// the broker has synced.
func TestFullLogHoldsRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(cfg *Config) {
			smallLogs(StoreWAL)(cfg)
			cfg.Retention.LogLimitBytes = 1 << 20 // half of it for each group
		})
		c.start(1)
		c.waitReady()
		c.openLoad()
		g := c.nodes[1].Group(1)
		full := func() bool { return g.limiter.full.Get() }
		if full() {
			t.Fatal("an empty log is full")
		}
		f := newLogReader(t, g)
		c.load(400<<10, 8<<10)
		const more = 40 // more than fits
		stored := make(chan error, more+1)
		propose := func(n int) {
			for range n {
				g.Propose(fsm.AppendCommand(loadTP, loadBatch(8<<10)), func(_ fsm.Result, err error) { stored <- err })
			}
		}
		propose(more)
		c.eventually("the log is full", func() (bool, string) { return full(), "not full" })
		if held, limit := g.Log().Bytes(); held <= limit || limit != 512<<10 {
			t.Fatalf("%d bytes are held, the limit is %d", held, limit)
		}
		// a record waits, a control command does not
		propose(1)
		c.openLoad()
		if len(stored) >= more {
			t.Fatalf("%d records were accepted", len(stored))
		}
		f.follow(g.Log().Applied().Get())
		f.setCheckpoint()
		c.eventually("the log has room", func() (bool, string) { return !full(), "full" })
		for range more + 1 {
			if err := <-stored; err != nil {
				t.Fatalf("a record that waited: %v", err)
			}
		}
		f.follow(g.Log().Applied().Get())
		f.setCheckpoint()
		if held, _ := g.Log().Bytes(); held > logsize.BlockBytes {
			t.Errorf("%d bytes are held although the checkpoint has everything", held)
		}
	})
}

// Nodes restart while their checkpoints are at different positions. Each log always reaches
// back to the checkpoint, and all nodes have the same state at the end.
func TestRestartsWithDifferentCheckpoints(t *testing.T) {
	bothStores(t, func(t *testing.T, kind string) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(3, uint64(len(kind))))
			c := newTestCluster(t, 3, smallLogs(kind))
			c.start(1, 2, 3)
			c.waitReady()
			c.openLoad()
			tails := make(map[int32]*logReader)
			for id := range c.peers {
				tails[id] = newLogReader(t, c.nodes[id].Group(1))
			}
			rebased := uint64(0)
			for range 6 {
				away := 1 + rng.Int32N(3)
				rebased += c.nodes[away].Group(1).Log().SnapshotsInstalled().Get()
				c.stop(away)
				delete(tails, away)
				for range 1 + rng.IntN(6) {
					c.load(256<<10, 8<<10)
					for _, f := range tails {
						applied := f.log.Applied().Get()
						f.follow(applied - min(applied, rng.Uint64N(60)))
						f.setCheckpoint()
					}
				}
				c.start(away)
				log := c.nodes[away].Group(1).Log()
				want := c.leader(1).Group(1).Log().Applied().Get()
				if _, err := log.Applied().Wait(c.ctx(), want); err != nil {
					t.Fatalf("node %d does not follow", away)
				}
				tails[away] = newLogReader(t, c.nodes[away].Group(1))
			}
			c.load(8<<10, 8<<10)
			lead := c.leader(1).Group(1)
			var want []byte
			for id, f := range tails {
				if _, err := f.log.Applied().Wait(c.ctx(), lead.Log().Applied().Get()); err != nil {
					t.Fatal(err)
				}
				f.compareState()
				rebased += f.log.SnapshotsInstalled().Get()
				got := withIndex(t, encoded(c.nodes[id].Group(1)))
				if want == nil {
					want = got
				}
				if !bytes.Equal(got, want) {
					t.Errorf("node %d has another state", id)
				}
			}
			t.Logf("%d snapshots of leaders were installed", rebased)
			if rebased == 0 {
				t.Error("no node was ever beyond the log")
			}
		})
	})
}

package controller_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/testkit/clustertest"
)

const (
	logMaxAge    = 24 * time.Second
	markedRecord = "card 4000-0000"
)

// expiryRig is a quiet cluster whose last write is markedRecord.
type expiryRig struct{ *clustertest.Rig }

func newExpiryRig(t *testing.T, store string, witness bool, maxAge time.Duration) expiryRig {
	r := expiryRig{clustertest.NewRig(t, nil)}
	r.EditNode = func(c *raftnode.Config) {
		c.LogStore, c.Appends.Entries, c.Retention.LogMaxAge = store, 2, maxAge
	}
	if witness {
		r.Witness = 3
		r.RunWitnessed()
	} else {
		r.Start(1, 2, 3)
	}
	for group := range uint32(clustertest.Groups) {
		r.LeaderOf(group) // until then only the first founder may have the group's configuration
	}
	r.Holds(r.Members[1], fsm.CatalogGroup, "three members", func(g *fsm.Group) bool { return len(g.Catalog.Nodes) == 3 })
	r.LevelIs(r.Members[1], fsm.FeatureLevel)
	r.Create(r.Members[1], "t", 2)

	// It fills more pages than BoltDB uses again for later entries.
	write := fsm.AppendCommand(floorTP, clustertest.Batch(-1, 0, strings.Repeat(markedRecord, 8<<10)))
	r.Until("the record is acknowledged", func() bool {
		got, err := r.LeaderOf(floorGroup).Node.Group(floorGroup).ProposeAndWait(r.Ctx(), write)
		return err == nil && got.Verdict == fsm.Appended
	})
	return r
}

// pass lets time pass, in which the brokers of these nodes flush what is committed.
func (r expiryRig) pass(d time.Duration, flushing ...int32) {
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(time.Second) {
		for _, id := range flushing {
			if id == r.Witness {
				continue
			}
			m := r.Members[id]
			m.Checkpoint()
			m.Applier.Mu.Lock()
			m.Applier.Durable = m.Node.Group(floorGroup).CheckpointIndex()
			m.Applier.Mu.Unlock()
		}
	}
}

// recordInFiles checks whether some file of each node has the record.
func (r expiryRig) recordInFiles(want bool, ids ...int32) {
	r.T.Helper()
	synctest.Wait()
	for _, id := range ids {
		var files []string
		err := filepath.WalkDir(r.DataDir(id), func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			raw, err := os.ReadFile(path)
			if bytes.Contains(raw, []byte(markedRecord)) {
				files = append(files, e.Name())
			}
			return err
		})
		if err != nil || len(files) > 0 != want {
			r.T.Fatalf("node %d has the record in %q, want it: %v (%v)", id, files, want, err)
		}
	}
}

func (r expiryRig) statusWarns(want bool) {
	r.T.Helper()
	if got := fmt.Sprint(new(r.Members[1].Cluster.Status()).Warnings()); strings.Contains(got, "raft.log_max_age") != want {
		r.T.Errorf("the warnings are %s, want one about the logs' age: %v", got, want)
	}
}

func (r expiryRig) knowsTheRecord(ids ...int32) {
	r.T.Helper()
	for _, id := range ids {
		r.HoldsPartition(r.Members[id], floorGroup, floorTP, "the record's offset", func(p *fsm.Partition) bool { return p.NextOffset > 0 })
	}
}

func TestRecordsLeaveAQuietRaftLog(t *testing.T) {
	if testing.Short() {
		t.Skip("long: four clusters with restarts")
	}
	for _, store := range []string{raftnode.StoreWAL, raftnode.StoreBoltDB} {
		for _, witness := range []bool{false, true} {
			t.Run(fmt.Sprint(store, ", witness ", witness), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					r := newExpiryRig(t, store, witness, logMaxAge)
					due := time.Now().Add(logMaxAge)
					r.pass(logMaxAge/2-time.Second, 1, 2, 3)
					r.recordInFiles(true, 1, 2, 3)

					r.Stop(1, 2, 3) // the age must not begin anew
					r.Start(1, 2, 3)
					r.pass(time.Until(due), 1, 2, 3)
					r.recordInFiles(false, 1, 2, 3)

					r.Stop(1, 2, 3)
					r.Start(1, 2, 3)
					r.knowsTheRecord(1, 2, 3)
				})
			})
		}
	}
}

// The leader's log needs far fewer entries of padding, and far later.
func TestRecordsLeaveAWitnessByItsOwnSettings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newExpiryRig(t, raftnode.StoreWAL, true, 24*time.Hour)
		due := time.Now().Add(logMaxAge)
		r.knowsTheRecord(3)

		r.Stop(3)
		r.EditNode = func(c *raftnode.Config) {
			c.LogStore, c.Appends.Entries, c.Retention.LogMaxAge = raftnode.StoreWAL, 4, logMaxAge
		}
		r.Start(3)

		r.pass(time.Until(due), 1, 2)
		r.recordInFiles(false, 3)
		r.recordInFiles(true, 1, 2)
	})
}

func TestOldEntriesStayWhileABrokerLacksThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newExpiryRig(t, raftnode.StoreWAL, false, logMaxAge)
		r.statusWarns(false)
		r.pass(logMaxAge, 1, 2)
		r.recordInFiles(true, 1, 2, 3)

		r.Stop(3)
		r.pass(logMaxAge/2, 1, 2)
		r.recordInFiles(true, 1, 2)
		r.statusWarns(true)

		r.Start(3)
		r.pass(logMaxAge/2, 1, 2, 3)
		r.recordInFiles(false, 1, 2, 3)
	})
}

func TestNewNodeGetsOldEntriesOnlyIfABrokerLacksThem(t *testing.T) {
	for _, flushing := range [][]int32{{1, 2}, {1}, {2}} {
		t.Run(fmt.Sprint(flushing), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newExpiryRig(t, raftnode.StoreWAL, false, 24*time.Hour)
				r.Stop(3)
				r.pass(5*time.Second, flushing...)

				if err := os.RemoveAll(r.DataDir(3)); err != nil {
					t.Fatal(err)
				}
				r.Submit(r.Members[1].Node, fsm.CatalogGroup, fsm.KindRemoveNode, fsm.RemoveNode{ID: 3, Replace: true})
				r.Start(3)
				r.knowsTheRecord(3)
				r.recordInFiles(len(flushing) < 2, 3)
			})
		})
	}
}

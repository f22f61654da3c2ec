package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
	"lockstep/kafkawire"
)

// smallLogs makes nodes take snapshots and trim their logs after little data.
func smallLogs(kind string) func(*Config) {
	return func(cfg *Config) {
		cfg.LogStore, cfg.SegmentBytes, cfg.EntryBytes = kind, 256<<10, 8<<10
		cfg.Retention = Retention{SnapshotBytes: 256 << 10, LogRetainBytes: 2, LogLimitBytes: 1 << 30}
	}
}

var loadTP = fsm.TP{Topic: 1, Partition: 0}

// loadBatch returns a batch with one record. The state machine does not read records.
func loadBatch(size int) []byte {
	b := make([]byte, kafkawire.BatchHeaderLen+size)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	b[16] = 2
	for i := 43; i < 57; i++ {
		b[i] = 0xff // no producer id
	}
	binary.BigEndian.PutUint32(b[57:], 1)
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// openLoad opens the partition that load appends to, in group 1.
func (c *testCluster) openLoad() {
	c.t.Helper()
	for _, n := range c.nodes {
		r, err := n.Submit(c.ctx(), 1, fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: 1, Topic: loadTP.Topic, Name: "t", Total: 1, Partitions: []int32{0}}))
		if err != nil || r.Verdict != fsm.Done {
			c.t.Fatalf("open: %+v, %v", r, err)
		}
		return
	}
}

// load appends batches of size bytes to group 1 until it has appended total bytes. If the
// leader changes meanwhile, it starts over.
func (c *testCluster) load(total, size int) {
	c.t.Helper()
	err := c.tryLoad(total, size)
	if errors.Is(err, proposer.ErrNotLeader) || errors.Is(err, proposer.ErrUnknownOutcome) {
		err = c.tryLoad(total, size)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) tryLoad(total, size int) error {
	c.t.Helper()
	g := c.leader(1).Group(1)
	ctx := c.ctx()
	batch := loadBatch(size)
	var mu sync.Mutex
	var failed error
	slots := make(chan struct{}, 16)
	for range max(total/size, 1) {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			c.t.Fatal("the load does not get through")
		}
		g.Propose(fsm.AppendCommand(loadTP, batch), func(r fsm.Result, err error) {
			if err == nil && r.Verdict != fsm.Appended {
				err = fmt.Errorf("verdict %+v", r)
			}
			mu.Lock()
			if failed == nil {
				failed = err
			}
			mu.Unlock()
			<-slots
		})
	}
	for range cap(slots) {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			c.t.Fatal("the load does not end")
		}
	}
	mu.Lock()
	defer mu.Unlock()
	return failed
}

// logReader reads a group's log like the applier: from the checkpoint on, and from the checkpoint
// again if entries were deleted.
type logReader struct {
	t           *testing.T
	log         *machine
	state       *fsm.Group
	at          uint64 // last entry read
	checkpoints int    // how often it started at the checkpoint
}

func newLogReader(t *testing.T, g *Group) *logReader {
	t.Helper()
	f := &logReader{t: t, log: g.Log()}
	f.readCheckpoint()
	return f
}

func (f *logReader) readCheckpoint() {
	f.t.Helper()
	base, err := f.log.Checkpoint()
	if err != nil {
		f.t.Fatal(err)
	}
	f.state, f.at = base, base.Index
	f.checkpoints++
}

// follow reads up to index, which must be applied.
func (f *logReader) follow(index uint64) {
	f.t.Helper()
	for f.at < index {
		data, err := f.log.Entry(f.at + 1)
		switch {
		case err != nil && f.log.Gone(err):
			before := f.at
			f.readCheckpoint()
			if f.at <= before {
				f.t.Fatalf("entry %d was deleted, but the checkpoint is at %d", before+1, f.at)
			}
			continue
		case err != nil:
			f.t.Fatal(err)
		}
		f.at++
		if data == nil {
			continue
		}
		if _, err := f.state.Apply(f.at, data); err != nil {
			f.t.Fatal(err)
		}
	}
}

func (f *logReader) setCheckpoint() { f.log.SetCheckpoint(f.at, f.state.Encode()) }

// compareState reads to the end and compares the result with the group's state machine.
func (f *logReader) compareState() {
	f.t.Helper()
	f.follow(f.log.Applied().Get())
	f.state.Index = f.at
	var head []byte
	f.log.read(func(s *fsm.Group) {
		at := *s
		at.Index = f.at
		head = at.Encode()
	})
	if !bytes.Equal(f.state.Encode(), head) {
		f.t.Errorf("at entry %d the state differs from the state machine", f.at)
	}
}

// moveCheckpoints moves the checkpoint to whatever a node applies.
func (c *testCluster) moveCheckpoints(ids ...int32) (stop func()) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, id := range ids {
		for _, g := range c.nodes[id].Groups() {
			f := newLogReader(c.t, g)
			wg.Go(func() {
				for {
					at, err := f.log.Applied().Wait(ctx, f.at+1)
					if err != nil {
						return
					}
					f.follow(at)
					f.setCheckpoint()
				}
			})
		}
	}
	return func() { cancel(); wg.Wait() }
}

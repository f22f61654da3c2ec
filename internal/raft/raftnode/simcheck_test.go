package raftnode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

// checkWorking waits until the cluster works with every node, before and after a restart of all.
func (w *simWorld) checkWorking(ctx context.Context) {
	// A node whose data_dir is an older copy does not vote. If the others are a majority, they must need no restart.
	voting := slices.DeleteFunc(slices.Clone(w.machines), func(m *simMachine) bool { return m.aside.Load() })
	if 2*len(voting) > len(w.machines) && w.checkCommits(ctx, simPatience) != nil {
		return
	}

	w.restart(ctx, func(m *simMachine) bool { return m.aside.Load() }) // with the newest data_dir
	if w.takesWrites(ctx, "the cluster takes writes again") != nil {
		return
	}
	w.hastenDisks()
	w.restart(ctx, func(*simMachine) bool { return true })
	if w.takesWrites(ctx, "the cluster takes writes after all nodes started again") != nil || w.leadWithEach(ctx) != nil {
		return
	}
	if w.until(ctx, "all transactions end", w.catalog.finish) != nil {
		return
	}
	if w.until(ctx, "all nodes have everything", func(context.Context) error { return errors.Join(w.equalEnds(), w.catalog.agree()) }) == nil {
		w.compare()
		w.catalog.ledger.check(w.catalog.acked)
	}
}

// restart kills machines and returns when they run again.
func (w *simWorld) restart(ctx context.Context, which func(*simMachine) bool) {
	var wg sync.WaitGroup
	for _, m := range w.machines {
		if !which(m) {
			continue
		}
		wg.Go(func() {
			done := make(chan struct{})
			m.order(ctx, simOrder{kind: simKill, done: done})
			<-done
		})
	}
	wg.Wait()
}

func (w *simWorld) takesWrites(ctx context.Context, what string) error {
	return w.until(ctx, what, func(context.Context) error { return w.sendOne(w.leader()) })
}

// sendOne sends a record to a node and checks that it is acknowledged.
func (w *simWorld) sendOne(n *Node) error {
	if n == nil {
		return errors.New("there is no leader")
	}
	w.mu.Lock()
	w.own++
	number := w.own
	w.mu.Unlock()
	if !w.send(n, number) {
		return fmt.Errorf("node %d acknowledges nothing", n.cfg.NodeID)
	}
	return nil
}

// leadWithEach makes every node lead the load's group and accept a record.
func (w *simWorld) leadWithEach(ctx context.Context) error {
	for _, m := range w.machines {
		err := w.until(ctx, fmt.Sprintf("node %d leads and takes a write", m.id), func(ctx context.Context) error {
			n := w.leader()
			if n == nil {
				return errors.New("there is no leader")
			}
			if n.cfg.NodeID != m.id {
				w.transfer(ctx, 1, m.id, simPatience/4)
				return errors.New("its leadership has not begun")
			}
			return w.sendOne(n)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// equalEnds returns an error unless all nodes and brokers have the same number of records.
func (w *simWorld) equalEnds() error {
	var first *simState
	for _, m := range w.machines {
		s := m.state()
		switch {
		case s == nil:
			return fmt.Errorf("node %d is down", m.id)
		case first == nil:
			first = s
		case s.index != first.index || s.part != first.part:
			return fmt.Errorf("node 1 has %+v, node %d has %+v", *first, m.id, *s)
		}
		if end := m.broker.end(); end != s.part.next && !m.isWitness() {
			return fmt.Errorf("broker %d ends at offset %d, its node at %d", m.id, end, s.part.next)
		}
	}
	return nil
}

type simState struct {
	index [2]uint64
	part  struct {
		next int64
		hash uint64
	}
}

func (m *simMachine) state() *simState {
	n := m.running()
	if n == nil {
		return nil
	}
	s := new(simState)
	for i := range s.index {
		n.Group(uint32(i)).Read(func(g *fsm.Group) {
			s.index[i] = g.Index
			if p := g.Partitions[loadTP]; p != nil {
				s.part.next, s.part.hash = p.NextOffset, p.Hash
			}
		})
	}
	return s
}

// compare compares the brokers with the acknowledgements, and the logs with each other.
func (w *simWorld) compare() {
	acked := w.ackedNow()
	for _, m := range w.machines {
		if m.isWitness() {
			continue
		}
		at := make(map[uint64]int64)
		for offset, number := range m.broker.records {
			if old, twice := at[number]; twice {
				w.faultf("broker %d has record %d at offsets %d and %d", m.id, number, old, offset)
			}
			at[number] = int64(offset)
			if w.never[number] {
				w.faultf("broker %d has record %d at offset %d, although that record was rejected", m.id, number, offset)
			}
		}
		for offset, number := range acked {
			if offset >= int64(len(m.broker.records)) || m.broker.records[offset] != number {
				w.faultf("record %d was acknowledged at offset %d, and broker %d does not have it there", number, offset, m.id)
			}
		}
	}
	for group := range uint32(2) {
		w.compareLogs(group)
	}
}

// compareLogs compares the committed entries of all nodes. After them a log may still have an
// entry of a deposed leader.
func (w *simWorld) compareLogs(group uint32) {
	type entry struct {
		node int32
		raft.Log
	}
	seen := make(map[uint64]entry)
	for _, m := range w.machines {
		disk := m.running().Group(group).running.Load().stores.disk
		first, last := disk.sizes.Span()
		last = min(last, m.running().Group(group).Raft().CommitIndex())
		// With one address for all nodes, each begins its log with the addresses that it knows.
		for i := max(first, 1); i <= last; i++ {
			var l raft.Log
			if err := disk.read(i, &l); err != nil {
				w.faultf("node %d, group %d, entry %d of %d to %d: %v", m.id, group, i, first, last, err)
				break
			}
			old, there := seen[i]
			if !there {
				seen[i] = entry{m.id, l}
			} else if old.Term != l.Term || old.Type != l.Type || !bytes.Equal(old.Data, l.Data) && !(w.plan.OneName && i == 1) {
				w.faultf("group %d, entry %d: term %d on node %d, term %d on node %d, or other contents", group, i, old.Term, old.node, l.Term, m.id)
				break
			}
		}
	}
}

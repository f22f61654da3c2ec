package raftnode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/digests"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/watch"
)

// A state machine has diverged if the entries that it has applied differ from those that the group has committed. The node then
// suspends the group: it does not lead, it sends no snapshots, and its applier neither writes nor serves the group's partitions. The
// node still votes and stores entries, because Raft repairs the log by itself. Package divergence replaces the state and ends the
// suspension.

// DivergedEvent is the message that a node logs when it suspends a group.
const DivergedEvent = "the replicated state has diverged: this node suspends the Raft group"

// Divergence says why a state machine is not trusted. It is kept in the stable store.
type Divergence struct {
	Reason string `json:"reason"`
	// Index is the applied index when the divergence was found, or when the state was last replaced. Only a comparison at a
	// higher index can show that the state is right again.
	Index uint64 `json:"index"`
	// Source is the node whose state an operator has chosen, or 0.
	Source int32 `json:"source,omitempty"`
	// OnlyChosen is set while the operator's choice of Source is the only reason for the suspension, and the state has not been
	// replaced.
	OnlyChosen bool `json:"only_chosen,omitempty"`
	fsm.Difference
}

// trust is what a node knows about the correctness of one state machine.
type trust struct {
	digests   digests.History
	suspended watch.Value[bool] // this group or the catalog has diverged

	mu         sync.Mutex // held while divergence changes; locked after machine.mu
	divergence atomic.Pointer[Divergence]
	found      atomic.Uint64 // divergences since the start
	replaced   atomic.Uint64 // replacements of the state since the start
	copiedAt   atomic.Uint64 // see Group.CopiedAt

	onContradiction func(reason string, d fsm.Difference) error // set before Raft starts
}

// Divergence returns why the group's state machine is not trusted, or nil. The caller must not change the result.
func (g *Group) Divergence() *Divergence { return g.machine.trust.divergence.Load() }

// Divergences counts how often the state machine was found to have diverged since the start.
func (g *Group) Divergences() uint64 { return g.machine.trust.found.Load() }

// Suspended implements apply.Log. A diverged catalog suspends every group, because it decides which topics exist.
func (m *machine) Suspended() *watch.Value[bool] { return &m.trust.suspended }

// guardApplied loads a stored divergence. It also installs hooks in the stores that detect a truncation or a snapshot that
// contradicts an applied entry.
func (g *Group) guardApplied(s *stores) error {
	if s.hasMark(divergedKey) {
		raw, err := s.stable.Get([]byte(divergedKey))
		d := new(Divergence)
		if err := errors.Join(err, json.Unmarshal(raw, d)); err != nil {
			return fmt.Errorf("read the note of a divergence in %s: %w; %s", filepath.Join(s.dir, stableFile), err, advice.Replace)
		}
		g.log.Warn("the Raft group stays suspended on this node", "group", g.ID, "reason", d.Reason)
		g.machine.trust.divergence.Store(d)
		g.n.updateSuspensions()
	}

	g.machine.trust.onContradiction = func(reason string, d fsm.Difference) error {
		return g.noteDivergence(s, Divergence{Reason: reason, Difference: d})
	}
	s.disk.beforeTruncate = func(from, to uint64) error { return g.checkTruncation(s, from, to) }
	s.snaps.Withheld = func() bool { return g.Raft() != nil && g.Divergence() != nil } // Raft also lists them to start
	s.snaps.BeforeInstall = func(index, term uint64) error {
		return errors.Join(g.checkSnapshot(s, index, term), s.disk.floor.NoteInstalled(index, term), g.noteCopy(s, index))
	}
	g.loadCopiedAt(s)
	return nil
}

// dispatchedIndex is the newest entry that Raft has passed to the state machine.
func (g *Group) dispatchedIndex() uint64 {
	if r := g.Raft(); r != nil {
		return max(r.AppliedIndex(), g.machine.applied.Get())
	}
	return g.machine.applied.Get()
}

// checkTruncation is called before Raft deletes entries that conflict with the leader's log.
func (g *Group) checkTruncation(s *stores, from, to uint64) error {
	applied := g.dispatchedIndex()
	if from > applied {
		return nil
	}

	d := Divergence{Reason: fmt.Sprintf("it has applied the entries up to %d, and the leader has other entries from %d on", applied, from)}
	for index := from; index <= min(to, applied); index++ {
		var l raft.Log
		if err := s.disk.GetLog(index, &l); err != nil {
			return err
		}
		if l.Type == raft.LogCommand {
			named, _ := fsm.PartitionsOf(l.Data) // an unreadable entry was not applied
			d.Partitions = append(d.Partitions, named...)
		}
	}
	if err := g.noteDivergence(s, d); err != nil || from > s.snaps.Covered() {
		return err
	}

	// Raft cannot continue with a log that ends before its snapshot.
	err := fmt.Errorf("Raft group %d has diverged on this node: %s, which its snapshot includes; %s", g.ID, d.Reason, advice.Replace)
	g.n.fail(err)
	return err
}

// checkSnapshot is called before a leader's snapshot is stored. index and term are those of the snapshot's last entry. Terms never
// decrease along a log, so an applied entry with a higher term, or with another term at the same index, proves a divergence.
func (g *Group) checkSnapshot(s *stores, index, term uint64) error {
	var l raft.Log
	if s.disk.GetLog(min(index, g.dispatchedIndex()), &l) != nil || l.Term == term || l.Index < index && l.Term < term {
		return nil
	}

	reason := fmt.Sprintf("it has applied entry %d of term %d, and the leader's snapshot ends with entry %d of term %d", l.Index, l.Term, index, term)
	return g.noteDivergence(s, Divergence{Reason: reason})
}

// Suspend suspends the group on this node, because its state differs from that of other nodes. source is Divergence.Source.
func (g *Group) Suspend(reason string, source int32) error {
	return g.noteDivergence(g.running.Load().stores, Divergence{Reason: reason, Source: source})
}

// noteDivergence suspends the group, and returns when the suspension is on disk. If a divergence is already known, d is merged into
// it.
func (g *Group) noteDivergence(s *stores, d Divergence) error {
	t := &g.machine.trust
	t.mu.Lock()
	defer t.mu.Unlock()

	known := t.divergence.Load()
	onlyChosen := d.Source != 0 && (known == nil || known.OnlyChosen)
	if known == nil {
		known = &d
		t.found.Add(1)
		g.log.Error(DivergedEvent, "group", g.ID, "reason", d.Reason, "next", "lockstep status")
	}
	next := &Divergence{Reason: known.Reason, Index: max(known.Index, g.dispatchedIndex()), Source: known.Source, Difference: known.With(d.Difference)}
	next.OnlyChosen = onlyChosen
	if d.Source != 0 {
		next.Source = d.Source
	}
	t.divergence.Store(next)
	g.n.updateSuspensions()

	raw, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return s.writeDivergence(raw)
}

func (s *stores) writeDivergence(raw []byte) error {
	return s.guard.Write("note whether the state has diverged", func() error { return s.disk.marks.stable.Set([]byte(divergedKey), raw) })
}

// Resume ends the suspension for d. Call it when the state is known to be correct and SaveState has succeeded, or while d.OnlyChosen
// is set. It fails if another divergence has been recorded since the caller read d.
func (g *Group) Resume(d *Divergence) error {
	t := &g.machine.trust
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.divergence.Load() != d {
		return errors.New("the state has diverged again")
	}
	if err := g.running.Load().stores.writeDivergence([]byte{}); err != nil {
		return err
	}
	t.divergence.Store(nil)
	g.n.updateSuspensions()
	return nil
}

func (n *Node) updateSuspensions() {
	n.problems.suspending.Lock()
	defer n.problems.suspending.Unlock()

	for _, g := range n.groups {
		suspended := g.Divergence() != nil || n.Catalog().Divergence() != nil
		if suspended == g.machine.Suspended().Get() {
			continue
		}

		g.mu.Lock() // startLeading reads the value under this lock
		g.machine.Suspended().Set(suspended)
		if suspended {
			g.setLeading(nil)
		}
		g.mu.Unlock()
	}
}

// lead runs for one term in which this node is Raft's leader. A suspended node may win an election, because its log may be the
// newest. It then transfers leadership instead of serving.
func (g *Group) lead(term context.Context) {
	for term.Err() == nil {
		suspended, changed := g.machine.Suspended().Changed()
		ctx, cancel := context.WithCancel(term)
		var working sync.WaitGroup
		working.Go(func() {
			if suspended {
				g.transferToAny(ctx)
				return
			}
			g.startLeading(ctx)
			g.alignApplied(ctx)
		})

		select {
		case <-changed:
		case <-term.Done():
		}
		cancel()
		working.Wait()
	}
}

const transferAgain = 100 * time.Millisecond

// transferToAny tries to transfer leadership until ctx ends. It picks at random, because another voter may be suspended too.
func (g *Group) transferToAny(ctx context.Context) {
	for range watch.Polls(ctx, transferAgain) {
		if others := Without(g.Voters(), g.n.cfg.NodeID); len(others) > 0 {
			to := others[rand.IntN(len(others))]
			if err := g.TransferUnplanned(ctx, to, "its replicated state had diverged"); err != nil {
				g.log.Debug("a suspended leader has not transferred its leadership yet", "to", to, "error", err)
			}
		}
	}
}

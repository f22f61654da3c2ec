package raftnode

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/digests"
	"lockstep/internal/raft/futures"
)

// These methods let package divergence compare a group's state with that of other nodes, and replace it. The group must run.

// ErrBehind is returned by ReplaceState while this node has not applied as much as the state has.
var ErrBehind = errors.New("this node has not applied the entries of that state yet")

// stateIndex returns the highest index up to which the state reflects all entries. Raft's own entries count too, although the state
// machine never sees them. Otherwise a diverged node that has applied a command where the others have one of Raft's entries could
// not be compared with them at the same index. The caller holds machine.mu.
func (g *Group) stateIndex() uint64 {
	m := g.machine
	index := max(m.state.Index, m.applied.Get())
	for dispatched := g.dispatchedIndex(); index < dispatched; index++ {
		var l raft.Log
		if m.logs.GetLog(index+1, &l) != nil || l.Type == raft.LogCommand {
			break
		}
	}
	return index
}

// StateIndex returns the highest index up to which the state machine has all entries, including Raft's own.
func (g *Group) StateIndex() (index uint64) {
	g.machine.read(func(*fsm.Group) { index = g.stateIndex() })
	return index
}

// HashIdleState adds a digest of the present state. Call it while the group applies no entries.
func (g *Group) HashIdleState() {
	g.machine.read(func(s *fsm.Group) {
		if s.Index > 0 {
			g.machine.trust.digests.WhileIdle(s, g.stateIndex())
		}
	})
}

// Digests returns the newest digests of the state, in ascending order.
func (g *Group) Digests() []digests.Sample { return g.machine.trust.digests.Samples() }

// EncodeState returns the state, which has all entries up to index.
func (g *Group) EncodeState() (index uint64, state []byte) {
	g.machine.read(func(s *fsm.Group) {
		index = g.stateIndex()
		state = s.Encode()
	})
	return index, state
}

// ReplaceState replaces a diverged state with what EncodeState has returned on another node. The term, the vote and the log stay
// as they are. The new state also becomes the checkpoint, so the broker's missing records are copied from its peers.
func (g *Group) ReplaceState(index uint64, encoded []byte) error {
	state, err := fsm.DecodeGroup(encoded)
	if err != nil {
		return err
	}
	if state.ID != g.ID || state.Index > index {
		return fmt.Errorf("the state is of Raft group %d at index %d, not of group %d at index %d", state.ID, state.Index, g.ID, index)
	}

	m := g.machine
	m.mu.Lock()
	defer m.mu.Unlock()
	applied := g.stateIndex()
	if applied < index {
		return ErrBehind
	}
	if err := replay(m.logs, state, index, applied); err != nil {
		return err
	}

	// Only the old state shows which records were written to the broker, so the difference is stored before the old state is
	// discarded.
	if err := g.noteDivergence(g.running.Load().stores, Divergence{Difference: m.state.DifferenceFrom(state)}); err != nil {
		return err
	}
	m.setState(state)
	m.checkpoint.set(max(state.Index, m.applied.Get()), state.Encode())
	m.trust.replaced.Add(1)
	m.publish(state.Index, m.versions())
	return nil
}

// replay applies the entries after one index, up to another.
func replay(logs raft.LogStore, state *fsm.Group, after, upTo uint64) error {
	for index := after + 1; index <= upTo; index++ {
		var l raft.Log
		if err := logs.GetLog(index, &l); err != nil {
			return fmt.Errorf("read the raft log: %w", err)
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if _, err := state.ApplyInTerm(l.Term, index, l.Data); err != nil {
			return err
		}
	}
	return nil
}

// StateReplacements counts the calls of ReplaceState that have succeeded. A version of the state may repeat after each.
func (g *Group) StateReplacements() uint64 { return g.machine.trust.replaced.Load() }

// SaveState takes a snapshot, so that a restart does not bring back an earlier state.
func (g *Group) SaveState(ctx context.Context) error {
	if err := futures.Await(ctx, func() raft.Future { return g.Raft().Snapshot() }); err != nil {
		return errors.Join(fmt.Errorf("take a snapshot: %w", err), g.Advance(ctx)) // Raft takes none before it has applied an entry
	}
	return nil
}

// Advance asks the leader to commit an entry that has no effect.
func (g *Group) Advance(ctx context.Context) error {
	return g.pad(ctx)
}

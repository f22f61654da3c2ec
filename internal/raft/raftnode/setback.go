package raftnode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

// A data_dir that was replaced by an older copy looks intact. But if the node voted with the stale log, the cluster could lose
// records that the node acknowledged after the copy was made. The local broker still has those records, so the node compares its
// logs with the broker before it votes.
//
// Only a node whose data_dir was copied or moved waits indefinitely for its broker. Any other node waits for at most
// Timing.BrokerWait, because after a power cut two of three nodes must be able to start even if their brokers do not.

// brokerTimeout is how long the first check may wait for a response from the broker. The whole check may take longer, in proportion
// to the number of topics.
const brokerTimeout = 2 * time.Second

const waitsForBroker = "data_dir was copied or moved: this node does not vote until its broker has confirmed that the raft log is up to date; waiting for the broker" +
	advice.Next + "start its broker with its files"

const waitsAtStart = "waiting for the broker to confirm that the raft log is up to date, for at most broker.wait_at_start" +
	advice.Next + "start its broker with its files"

// errStaleDataDir is returned for a data_dir that is older than what the broker holds.
var errStaleDataDir = errors.New("data_dir is older than what this node's broker holds")

const adviceStaleDataDir = "stop the node, and restore the newest data_dir. If this is the newest, the node has applied records that were never committed: " + advice.Replace

// checkStaleDataDir returns errStaleDataDir if the broker has committed records that are missing from this node's logs.
func (n *Node) checkStaleDataDir(ctx context.Context, opened []*stores) error {
	if n.cfg.Self.Witness && n.dataDirMoved() {
		return fmt.Errorf("%w%s", errMovedWitness, advice.Next+advice.ReplaceWitness(n.cfg.NodeID))
	}
	if n.cfg.Broker == nil {
		return nil
	}
	states := make([]*fsm.Group, len(opened))
	err := n.eachGroup(func(i int, g *Group) (err error) {
		states[i], err = opened[i].lastState(g.ID)
		return err
	})
	if err != nil {
		return err
	}
	n.noteLoggedState(states)
	for i, g := range n.groups {
		if g.Divergence() != nil { // the broker is known to have records that are not in the log
			clear(states[i].Partitions)
		}
	}
	ahead, err := n.askBroker(ctx, states)
	switch {
	case ahead != "":
		return fmt.Errorf("%w: %s%s", errStaleDataDir, ahead, advice.Next+adviceStaleDataDir)
	case err != nil:
		return fmt.Errorf("compare a copied or moved data_dir with the broker: %w", err)
	}
	n.setMemberProblem(finding.Reason{})
	return nil
}

// askBroker compares the states with the broker. If data_dir was copied or moved, it retries until the broker responds;
// otherwise for at most Timing.BrokerWait.
func (n *Node) askBroker(ctx context.Context, states []*fsm.Group) (ahead string, err error) {
	timeout := brokerTimeout
	copied := n.dataDirMoved()
	try := func() error {
		ctx, cancel := stall.WithTimeout(ctx, timeout)
		defer cancel()
		ahead, err = n.cfg.Broker.Ahead(ctx, states, copied)
		if ctx.Err() != nil {
			timeout *= 2 // the request takes longer with every topic
		}
		return err
	}
	wait := n.cfg.Timing.BrokerWait
	if try() == nil {
		return ahead, nil
	}
	if copied {
		n.setMemberProblem(notVoting(waitsForBroker))
	} else if wait > 0 {
		n.setMemberProblem(notVoting(waitsAtStart))
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}
	for (copied || wait > 0) && n.cfg.Broker.WaitUp(ctx) == nil {
		if try() == nil {
			return ahead, nil
		}
		n.log.Debug("the broker cannot confirm yet that the raft log is up to date", "error", err)
		if !watch.Pause(ctx, joinPause) {
			break
		}
	}
	if copied {
		return "", context.Cause(ctx)
	}
	n.log.Info("the broker cannot confirm that the raft log is up to date", "error", err)
	return "", nil
}

// dataDirMoved reports whether data_dir has been copied or moved since the last start.
func (n *Node) dataDirMoved() bool {
	last := n.identity.Load().Place
	now := placeOf(n.cfg.DataDir)
	return last != "" && now != "" && last != now
}

// Place returns a fingerprint of the data_dir directory that differs for a copy, or "" if unknown. moved is set if the
// fingerprint has changed since the last start.
func (n *Node) Place() (place string, moved bool) {
	if p := n.place.Load(); p != nil {
		return p.id, p.moved
	}
	return "", false
}

type dataDirPlace struct {
	id    string
	moved bool
}

// savePlace persists the fingerprint of data_dir. Call it after checkStaleDataDir.
func (n *Node) savePlace() error {
	next := n.identity.Load().clone()
	place := placeOf(n.cfg.DataDir)
	n.place.Store(&dataDirPlace{place, n.dataDirMoved()})
	if next.Place == place || place == "" {
		return nil
	}
	next.Place = place
	return n.saveIdentity(next)
}

// lastState returns the state after every entry in the log, including entries that may not be committed. Unless data_dir is stale,
// the broker cannot have records beyond this state.
func (s *stores) lastState(group uint32) (*fsm.Group, error) {
	state := fsm.NewGroup(group)
	from := uint64(0)
	if last := s.snaps.Last(); last.ID != "" {
		snap, err := s.snaps.Read(last.ID)
		if err != nil {
			return nil, fmt.Errorf("open the newest snapshot: %w", err)
		}
		if state, err = fsm.DecodeGroup(snap.State); err != nil {
			return nil, fmt.Errorf("read the newest snapshot: %w", err)
		}
		from = last.Index
	}
	end, err := s.disk.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read the last index: %w", err)
	}
	return state, replay(s.disk, state, from, end)
}

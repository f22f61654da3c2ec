package raftnode

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

const (
	simSentOnly = "sent-only" // the leader's power fails when it has sent entries, and not written them
	simLoneCopy = "lone-copy" // the leader's power fails, and only a node that was cut off runs beside it
)

// addLeaderCrashes draws from a stream of its own, so that a seed keeps its other faults.
func (p *simPlan) addLeaderCrashes() {
	rnd := rand.New(rand.NewPCG(p.Seed, 49))
	for _, kind := range []string{simSentOnly, simSentOnly, simLoneCopy} {
		if at := time.Second + time.Duration(rnd.IntN(20_000))*time.Millisecond; at < simRoundTime {
			p.Events = append(p.Events, simEvent{At: at, Kind: kind, Node: 1, For: time.Duration(1+rnd.IntN(60)) * time.Millisecond})
		}
	}
	slices.SortStableFunc(p.Events, func(a, b simEvent) int { return int(a.At - b.At) })
}

// simRaft is the Raft transport of a group on one machine. It stops Raft's main loop between sending entries and writing them.
type simRaft struct {
	*groupTransport
	w     *simWorld
	self  int32
	group uint32
}

// SendAhead ends the process after the sending, if that was asked for. It waits here, because no lock
// is held: the followers that get the entries in that time store them.
func (s *simRaft) SendAhead(entries []*raft.Log, commit uint64) {
	s.groupTransport.SendAhead(entries, commit)
	if m := s.w.machines[s.self-1]; s.group == 1 {
		awaitSimTime(&m.stalls.mainLoop, m.disk.ended())
		if wait := m.diesSending.Swap(0); wait > 0 {
			<-time.After(time.Duration(wait))
			s.w.noteSentOnly(s.self, entries[0])
			m.disk.die()
		}
	}
}

// noteSentOnly counts an entry that a follower has, and its leader never will.
func (w *simWorld) noteSentOnly(leader int32, sent *raft.Log) {
	for _, m := range w.machines {
		if n := m.running(); n != nil && m.id != leader && n.Group(1).Raft() != nil && n.Group(1).Raft().LastIndex() >= sent.Index {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.counts.SentOnly++
			return
		}
	}
}

// crashLeader plays simSentOnly and simLoneCopy.
func (w *simWorld) crashLeader(ctx context.Context, e simEvent) {
	n := w.leader()
	if n == nil {
		return
	}
	leader := w.machines[n.cfg.NodeID-1]
	if e.Kind == simSentOnly {
		leader.diesSending.Store(int64(e.For))
		return
	}
	behind := w.machines[int(leader.id)%len(w.machines)]
	heal := w.isolate(behind.id)
	_ = simPause(ctx, 400)
	leader.order(ctx, simOrder{kind: simPower, down: e.For})
	for _, m := range w.machines {
		if m != leader && m != behind {
			m.order(ctx, simOrder{kind: simKill, down: 3 * time.Second})
		}
	}
	heal()
	_ = simPause(ctx, 3000)
}

// Leaders crash between sending and writing, again and again. At last one is left with a node that
// lacks the newest entries, so only its own disk has them.
func TestLeadersCrashBeforeTheyWrite(t *testing.T) {
	if testing.Short() {
		t.Skip("long: takes seconds of CPU to simulate")
	}

	t.Parallel()
	plan := &simPlan{Seed: 1, Nodes: 3, Store: StoreWAL, Pause: 20}
	for i, wait := range []time.Duration{10, 40, 5, 30} {
		plan.Events = append(plan.Events, simEvent{At: time.Duration(1+2*i) * time.Second, Kind: simSentOnly, Node: 1, For: wait * time.Millisecond})
	}
	plan.Events = append(plan.Events, simEvent{At: 11 * time.Second, Kind: simLoneCopy, Node: 1, For: time.Millisecond})
	faults, counts := simulate(t, plan)
	if len(faults) > 0 {
		t.Error(strings.Join(faults, "\n"))
	}
	if counts.SentOnly == 0 {
		t.Error("no follower had an entry that its leader had not written")
	}
}

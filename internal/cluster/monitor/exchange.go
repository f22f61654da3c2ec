package monitor

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// An announcement about changed partitions has a cost, which grows with the partitions that it lists. A few changes are thus
// announced at once, and those of hundreds of partitions share eight announcements a second. From a thousand on, the regular
// announcements suffice.
const (
	costPerSecond = 800
	leastCost     = 4
	highestCost   = 100
	regularFrom   = 1000
)

// announceLoop announces this node to the others at every change, and regularly.
func (m *Monitor) announceLoop(ctx context.Context) {
	t := time.NewTicker(announce.Interval)
	defer t.Stop()
	for {
		begin := time.Now()
		m.sendAnnouncement(ctx)
		if !watch.PauseAfterWork(ctx, begin) {
			return
		}
		select {
		case <-m.own.announceDue:
			t.Reset(announce.Interval)
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// notePartitions asks for an announcement because the state of a partition has changed. Any goroutine.
func (m *Monitor) notePartitions() { watch.Signal(m.own.partitionsDue) }

// announcePartitions lets the changes of many partitions share announcements, each of which makes every node build a view.
func (m *Monitor) announcePartitions(ctx context.Context) {
	pace := rate.NewLimiter(costPerSecond, 2*highestCost)
	for range watch.Each(ctx, m.own.partitionsDue) {
		cost := costOf(m.Announcements()[m.cfg.Self])
		if cost < regularFrom && pace.WaitN(ctx, min(cost, highestCost)) == nil {
			m.Announce()
		}
	}
}

// costOf estimates the cost of the next announcement from the last one, which may be nil.
func costOf(last *announce.Announcement) int {
	cost := leastCost
	if last == nil {
		return cost
	}
	for i := range last.Groups {
		g := &last.Groups[i]
		cost += len(g.Reasons) + g.Table.Unserved.Len() + g.Table.Listed[replicastate.New].Len()
	}
	return cost
}

// sendAnnouncement stores this node's announcement and passes it to the senders.
func (m *Monitor) sendAnnouncement(ctx context.Context) {
	m.moveFloors()
	a := m.ownAnnouncement()
	raw, err := json.Marshal(a)
	if err != nil {
		m.log.Error("cannot encode an announcement", "error", err)
		return
	}
	m.store.add(a, nil)
	m.noteLeadersApplied(a)
	m.noteFollowers()
	for _, box := range m.peerOutboxes(ctx) {
		select {
		case <-box.pending: // drop an older one that was not sent yet
		default:
		}
		box.pending <- raw // never blocks: the capacity is 1, and only this goroutine fills it
	}
	watch.Signal(m.updated)
}

// outbox holds the next announcement for one peer.
type outbox struct {
	pending chan []byte // capacity 1
	stop    context.CancelFunc
}

// peerOutboxes returns an outbox for every peer, each with a running sender.
func (m *Monitor) peerOutboxes(ctx context.Context) map[int32]*outbox {
	peers := m.node.Peers()
	for id, box := range m.own.outboxes {
		if !slices.Contains(peers, id) {
			box.stop()
			delete(m.own.outboxes, id)
		}
	}
	for _, id := range peers {
		if id == m.cfg.Self || m.own.outboxes[id] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		box := &outbox{make(chan []byte, 1), cancel}
		m.own.outboxes[id] = box
		m.own.senders.Go(func() { m.send(ctx, id, box.pending) })
	}
	return m.own.outboxes
}

// send delivers announcements to one peer, only the newest.
func (m *Monitor) send(ctx context.Context, peer int32, mail <-chan []byte) {
	for raw := range watch.Each(ctx, mail) {
		call, cancel := context.WithTimeout(ctx, announce.Lifetime)
		asked := time.Now()
		response, err := m.node.Call(call, peer, transport.MethodAnnounce, raw)
		if err == nil {
			m.own.roundTrips.note(peer, time.Now(), time.Since(asked))
			err = m.takeRelayed(peer, asked, response)
		}
		if err != nil {
			m.log.Trace("an announcement was not delivered", "node", peer, "error", err)
		}
		cancel()
	}
}

// handleAnnouncement serves transport.MethodAnnounce.
func (m *Monitor) handleAnnouncement(_ context.Context, from transport.Hello, payload []byte) ([]byte, error) {
	a, err := announce.Parse(payload, from.NodeID, len(m.node.Groups()))
	if err != nil {
		return nil, err
	}
	fresh := m.store.add(a, m.appliedIndexes())
	if why := m.store.duplicate(a.Node); why != "" {
		m.node.Fence(a.Node, why)
	}
	if fresh {
		m.node.NoteRole(a.Node, a.IsWitness())
		m.noteLeadersApplied(a)
		m.noteFollowers()
		watch.Signal(m.updated)
	}
	return m.relay(a)
}

// noteLeadersApplied passes the current leaders' applied indexes to the applier. A deposed leader's index may be stale, so the
// local Raft must agree on leader and term.
func (m *Monitor) noteLeadersApplied(a *announce.Announcement) {
	for _, rep := range a.Groups {
		g := m.node.Group(rep.Group)
		r := g.Raft()
		if rep.Leading && r != nil && g.Leader.Get() == a.Node && r.CurrentTerm() == rep.Term {
			m.applier.NoteLeaderApplied(rep.Group, rep.AppliedIndex)
		}
	}
}

// appliedIndexes returns this node's applied index of every group.
func (m *Monitor) appliedIndexes() []uint64 {
	groups := m.node.Groups()
	out := make([]uint64, len(groups))
	for i, g := range groups {
		out[i] = g.Log().Applied().Get()
	}
	return out
}

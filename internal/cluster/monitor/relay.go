package monitor

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
)

// Two nodes that cannot reach each other may both reach a third. An announcement lists the nodes whose announcements its sender is
// missing, and the receiver responds with those. Relayed announcements are used only for the clients' Metadata, and to choose a
// better connected leader.

// relayedAnnouncement is a part of the response to transport.MethodAnnounce.
type relayedAnnouncement struct {
	Age          time.Duration          `json:"age_ns"` // since it arrived at the node that responds
	Announcement *announce.Announcement `json:"announcement"`
}

// missedPeers returns the peers whose announcements are overdue.
func (m *Monitor) missedPeers(announced map[int32]*announce.Announcement) []int32 {
	return slices.DeleteFunc(m.node.Peers(), func(id int32) bool {
		return id == m.cfg.Self || announced[id] != nil && time.Since(announced[id].Receipt.At) < announce.Overdue
	})
}

// relay builds the response to an announcement. It forwards only announcements received directly, which prevents loops. This
// node's own is included, because the sender may be unable to accept connections.
func (m *Monitor) relay(to *announce.Announcement) ([]byte, error) {
	var out []relayedAnnouncement
	for id, a := range m.Announcements() {
		if slices.Contains(to.Misses, id) {
			out = append(out, relayedAnnouncement{time.Since(a.Receipt.At), a})
		}
	}
	if out == nil {
		return nil, nil
	}
	return json.Marshal(out)
}

// takeRelayed stores the announcements in a peer's response. Their age is counted back from the request's send time, so that a
// relayed copy never expires later than the original.
func (m *Monitor) takeRelayed(from int32, asked time.Time, response []byte) error {
	rejectedPeers := m.node.RejectedPeers()
	if len(response) == 0 || rejectedPeers[from].Text != "" {
		return nil
	}
	var all []relayedAnnouncement
	if err := json.Unmarshal(response, &all); err != nil {
		return fmt.Errorf("read relayed announcements: %w", err)
	}
	others := raftnode.Without(m.node.Peers(), m.cfg.Self)
	for _, r := range all {
		a := r.Announcement
		if a == nil || r.Age < 0 || !slices.Contains(others, a.Node) || rejectedPeers[a.Node].Text != "" {
			continue
		}
		if err := a.Check(a.Node, len(m.node.Groups())); err != nil {
			return err
		}
		a.Receipt.At = asked.Add(-r.Age)
		a.Receipt.Relayed = true
		m.store.addRelayed(a)
	}
	watch.Signal(m.updated)
	return nil
}

func (s *store) addRelayed(a *announce.Announcement) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.NewerThan(s.relayed[a.Node]) {
		s.relayed[a.Node] = a
	}
}

// lastKnown returns the newest announcement of every node, relayed and expired ones included.
func (s *store) lastKnown() map[int32]*announce.Announcement {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := maps.Clone(s.announcements)
	for id, a := range s.relayed {
		if a.NewerThan(out[id]) {
			out[id] = a
		}
	}
	return out
}

// AllLastKnown returns the newest announcement of every node, relayed and expired ones included. Any goroutine.
func (m *Monitor) AllLastKnown() map[int32]*announce.Announcement { return m.store.lastKnown() }

// LastKnown returns a node's newest announcement, however old, or nil. Any goroutine.
func (m *Monitor) LastKnown(id int32) *announce.Announcement { return m.store.lastKnown()[id] }

// Known is like Announcements, but includes relayed announcements. Any goroutine.
func (m *Monitor) Known() map[int32]*announce.Announcement {
	known, _ := announce.Unexpired(m.store.lastKnown())
	return known
}

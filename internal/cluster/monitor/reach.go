package monitor

import (
	"context"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

const (
	// reachDial bounds one attempt to connect, reachTimeout all of them.
	reachDial    = 2 * time.Second
	reachTimeout = 4 * time.Second
)

// reachResponse is the response to transport.MethodReach. A node only dials addresses that its own catalog
// has for the asking node: no peer can make it connect elsewhere.
type reachResponse struct {
	Dialed map[string]string `json:"dialed"` // by address: empty if reached, else the error
	// Received and Sent are the times of the request and the response, in nanoseconds since 1970.
	Received int64 `json:"came"`
	Sent     int64 `json:"went"`
}

// Reach asks the live nodes whether they reach the addresses that this node advertises, and
// compares their clocks with its own. Any goroutine.
func (m *Monitor) Reach(ctx context.Context) map[int32]announce.PeerReach {
	announced := m.Announcements()
	// Skip nodes that are down: status already reports them.
	live := slices.DeleteFunc(m.node.Peers(), func(id int32) bool { return id == m.cfg.Self || announced[id] == nil })
	return watch.Gather(live, func(id int32) announce.PeerReach { return m.reachFrom(ctx, id) })
}

func (m *Monitor) reachFrom(ctx context.Context, id int32) announce.PeerReach {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	begin := m.cfg.Clock()
	a, err := reachCall.Ask(ctx, m.node, id, peercall.None{})
	end := m.cfg.Clock()
	if err != nil {
		return announce.PeerReach{Error: err.Error()}
	}
	// The four times of NTP (RFC 5905, section 8). The time for dialing is no part of the round
	// trip.
	came := time.Unix(0, a.Received).Sub(begin)
	went := time.Unix(0, a.Sent).Sub(end)
	return announce.PeerReach{DialErrors: a.Dialed, ClockOffset: (came + went) / 2, Uncertainty: ((came - went) / 2).Abs()}
}

var reachCall = peercall.NewMethod[peercall.None, reachResponse](transport.MethodReach, "a request to dial the caller")

// handleReach serves reachCall.
func (m *Monitor) handleReach(ctx context.Context, from transport.Hello, _ peercall.None) (reachResponse, error) {
	a := reachResponse{Received: m.cfg.Clock().UnixNano()}
	addrs := []string{m.node.Address(from.NodeID)}
	m.node.Catalog().Read(func(g *fsm.Group) {
		if n := g.Catalog.Nodes[from.NodeID]; n != nil {
			addrs = slices.AppendSeq(addrs, maps.Values(n.Listeners))
			if n.Raft != "" && n.Raft != addrs[0] {
				addrs = append(addrs, n.Raft)
			}
		}
	})
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == "" })
	a.Dialed = watch.Gather(addrs, func(addr string) string { return m.dialOnce(ctx, addr) })
	a.Sent = m.cfg.Clock().UnixNano()
	return a, nil
}

// dialOnce connects and closes the connection without sending anything.
func (m *Monitor) dialOnce(ctx context.Context, addr string) (why string) {
	ctx, cancel := context.WithTimeout(ctx, reachDial)
	defer cancel()
	conn, err := m.node.Dial(ctx, addr)
	if err != nil {
		return err.Error()
	}
	_ = conn.Close() // nothing was sent
	return ""
}

package floating

import (
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
)

// churn opens and closes connections. They come from so few ports that some are open twice.
type churn struct {
	*connTracker
	open []*trackedConn
}

func (c *churn) step(random *rand.Rand) {
	if i := random.IntN(100); i < len(c.open) {
		c.remove(c.open[i])
		c.open = slices.Delete(c.open, i, i+1)
		return
	}

	conn := &trackedConn{endpoints: connection{netip.AddrPortFrom(ip(1), 9092), netip.AddrPortFrom(ip(9), uint16(random.IntN(60)))}}
	c.add(conn)
	c.open = append(c.open, conn)
}

func TestPeerRebuildsTheListFromChanges(t *testing.T) {
	random, peer := rand.New(rand.NewPCG(1, 0)), newConnTracker(nil)
	var known listVersion
	for _, process := range [][]int{{20}, {30, 0, 1, 70, minKeptChanges, minKeptChanges, 2*minKeptChanges + 1, 5}} {
		node := &churn{connTracker: newConnTracker(nil)}
		for i, changes := range process {
			for range changes {
				node.step(random)
			}

			u := node.changesSince(known)
			if whole := i == 0 || changes > minKeptChanges; u.Full != whole || !whole && len(u.Changes) != changes {
				t.Errorf("after %d changes the peer gets %d; the whole list: %t", changes, len(u.Changes), u.Full)
			}
			peer.applyUpdate(1, u)
			known = u.Version

			want := make(connectionCounts)
			for _, conn := range node.open {
				want[conn.endpoints]++
			}
			if !maps.Equal(peer.peerLists[1], want) {
				t.Fatalf("after %d changes the peer has %v, want %v", changes, peer.peerLists[1], want)
			}
		}
	}
}

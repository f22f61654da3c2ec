package transactionapi

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// playedNode is node 1. The last request of each transactional id was at index 5.
type playedNode struct {
	proxy.Cluster
	proxy.Transactions
	t       *testing.T
	view    watch.Value[*proxy.View]
	lacking atomic.Uint64 // the transaction that lacks offsets; 0: none

	mu     sync.Mutex
	open   []*client.Conn
	closed []string
}

func (n *playedNode) Changed() (*proxy.View, <-chan struct{}) { return n.view.Changed() }
func (n *playedNode) Counts(_ string, from proxy.Origin) bool { return from.Accepted >= 5 }
func (n *playedNode) LacksOffsets(string) (uint64, bool) {
	return n.lacking.Load(), n.lacking.Load() != 0
}

func play(t *testing.T, coordinator int32) *playedNode {
	n := &playedNode{t: t}
	n.view.Set(&proxy.View{Self: 1, Coordinator: coordinator})
	go Reconnect(t.Context(), n, func() []*client.Conn {
		n.mu.Lock()
		defer n.mu.Unlock()
		return slices.Clone(n.open)
	})
	synctest.Wait()
	return n
}

// accept takes a client without the name of its software for one that sends no ApiVersions.
func (n *playedNode) accept(name, software, id string, index uint64) {
	c := &client.Conn{Transactions: n, Origin: proxy.Origin{Accepted: index}}
	c.Stop = func(error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.closed, n.open = append(n.closed, name), slices.DeleteFunc(n.open, func(o *client.Conn) bool { return o == c })
	}
	if software != "" {
		c.Producer.NoteLibrary(&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: software})
	}
	if id != "" {
		c.Producer.NoteID(id)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.open = append(n.open, c)
}

func (n *playedNode) closesWithin(d time.Duration, want ...string) {
	n.t.Helper()
	watch.Pause(n.t.Context(), d)
	synctest.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Equal(n.closed, want) {
		n.t.Errorf("closed %q, want %q", n.closed, want)
	}
	n.closed = nil
}

func TestNewCoordinatorClosesConnectionsThatDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := play(t, 2)
		n.accept("old", "", "tx", 4)
		n.accept("recent", "", "tx", 5)
		n.accept("repeats", "kgo", "tx", 4)
		n.accept("no producer", "", "", 4)
		n.closesWithin(time.Minute)
		n.view.Set(&proxy.View{Self: 1, Coordinator: 1})
		n.closesWithin(0, "old")
		n.accept("only produces", "", "tx", 4)
		n.view.Set(&proxy.View{Self: 1, Coordinator: 1})
		n.closesWithin(time.Minute)
	})
}

func TestOverdueOffsetsCloseOneConnectionAtATime(t *testing.T) {
	for coordinator, overdue := range map[int32]time.Duration{1: offsetsOverdue, 2: overdueElsewhere} {
		synctest.Test(t, func(t *testing.T) {
			n := play(t, coordinator)
			n.accept("batches", "librdkafka", "tx", 4)
			n.accept("requests", "librdkafka", "tx", 5)
			n.accept("java", "apache-kafka-java", "other", 5)
			for transaction := range uint64(10) { // each lacks its offsets for a while
				n.lacking.Store(1 + transaction)
				n.closesWithin(overdue - lookEvery)
			}
			n.closesWithin(2*lookEvery, "requests")
			n.closesWithin(overdue)
			n.closesWithin(overdue, "batches")
			n.closesWithin(time.Minute)
		})
	}
}

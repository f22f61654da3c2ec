package clustertest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"sync"
	"testing"
	"time"

	"lockstep/internal/testkit/simnet"
)

// link passes on the connections that one node makes to another.
type link struct {
	host simnet.Host
	ln   net.Listener
	wg   sync.WaitGroup

	mu    sync.Mutex
	cut   bool
	delay time.Duration // of responses
	ended bool
	conns []net.Conn
}

// Linked is Running, with links between the nodes that the test can cut.
func Linked(t *testing.T, edit func(*Config)) *Rig {
	t.Helper()
	return NewLinked(t, edit).run()
}

// NewLinked is NewRig with such links.
func NewLinked(t *testing.T, edit func(*Config)) *Rig {
	t.Helper()
	r := NewRig(t, edit)
	r.links = make(map[[2]int32]*link)
	for from := range r.Peers {
		for to, target := range r.Peers {
			if from != to {
				r.links[[2]int32{from, to}] = newLink(t, r.Net.Host(from), fmt.Sprintf("link-%d-%d:7400", from, to), target)
			}
		}
	}
	return r
}

// peersOf returns the addresses at which a node looks for the others.
func (r *Rig) peersOf(id int32) map[int32]string {
	peers := maps.Clone(r.Peers)
	for way, l := range r.links {
		if way[0] == id {
			peers[way[1]] = l.ln.Addr().String()
		}
	}
	return peers
}

// CutFrom silently loses all that is sent on the connections that from makes to the others.
func (r *Rig) CutFrom(from int32, to ...int32) {
	for _, id := range to {
		l := r.links[[2]int32{from, id}]
		l.mu.Lock()
		l.cut = true
		l.mu.Unlock()
	}
}

// DelayResponses holds up what comes back on the connections that a node makes. What is held up
// arrives even after a cut.
func (r *Rig) DelayResponses(from int32, d time.Duration) {
	for way, l := range r.links {
		if way[0] == from {
			l.mu.Lock()
			l.delay = d
			l.mu.Unlock()
		}
	}
}

// Cut is CutFrom both ways.
func (r *Rig) Cut(id int32, others ...int32) {
	for _, other := range others {
		r.CutFrom(id, other)
		r.CutFrom(other, id)
	}
}

// Heal ends all cuts, and the connections that lost bytes.
func (r *Rig) Heal() {
	for _, l := range r.links {
		l.mu.Lock()
		if l.cut {
			l.cut = false
			l.closeConns()
		}
		l.mu.Unlock()
	}
}

func newLink(t *testing.T, host simnet.Host, address, target string) *link {
	ln, err := host.Listen(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	l := &link{host: host, ln: ln}
	l.wg.Go(func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			l.connect(in, target)
		}
	})
	t.Cleanup(func() {
		_ = ln.Close()
		l.mu.Lock()
		l.ended = true
		l.closeConns()
		l.mu.Unlock()
		l.wg.Wait()
	})
	return l
}

func (l *link) connect(in net.Conn, target string) {
	out, err := l.host.Dial(context.Background(), target)
	if err != nil {
		_ = in.Close()
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns = append(l.conns, in, out); l.ended {
		l.closeConns()
	}
	l.wg.Go(func() { l.pump(out, in, false) })
	l.wg.Go(func() { l.pump(in, out, true) })
}

// closeConns is called with l.mu held.
func (l *link) closeConns() {
	for _, c := range l.conns {
		_ = c.Close()
	}
	l.conns = nil
}

func (l *link) pump(to, from net.Conn, answers bool) {
	buf := make([]byte, 16<<10)
	for {
		n, err := from.Read(buf)
		l.mu.Lock()
		cut, delay := l.cut, l.delay
		l.mu.Unlock()
		if answers && delay > 0 {
			<-time.After(delay)
		}
		if err == nil && !cut {
			_, err = to.Write(buf[:n])
		}
		if err != nil {
			if !cut {
				_ = to.Close()
			}
			return
		}
	}
}

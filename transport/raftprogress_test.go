package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// narrowNetwork delivers so many bytes a second on each connection. Up to 1 MiB waits in its buffer.
type narrowNetwork struct {
	Network
	rate int
}

type narrowListener struct {
	net.Listener
	rate int
}

type narrowConn struct {
	net.Conn
	rate int
}

func (n narrowNetwork) Listen(ctx context.Context, address string) (net.Listener, error) {
	l, err := n.Network.Listen(ctx, address)
	return narrowListener{l, n.rate}, err
}

func (n narrowNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	return narrowConn{c, n.rate}, err
}

func (l narrowListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return narrowConn{c, l.rate}, err
}

func (c narrowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 16<<10)])
	<-time.After(time.Duration(n) * time.Second / time.Duration(c.rate))
	return n, err
}

func narrowPair(t *testing.T, rate int) (a, b *testNode) {
	return pair(t, inMemory(), func(c *Config) { c.Network = narrowNetwork{c.Network, rate} })
}

func largeEntry() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1, Term: 1, Data: make([]byte, 6<<20)}}}
}

// largeRequests each send 6 MiB to node 2.
var largeRequests = map[string]func(*bareTransport) error{
	"entries": func(g *bareTransport) error {
		return g.AppendEntries("2", "", largeEntry(), new(raft.AppendEntriesResponse))
	},
	"stream": func(g *bareTransport) error {
		s, err := g.Stream(g.ctx, raft.Server{ID: "2"})
		if err != nil {
			return err
		}
		defer s.Close()

		if err := s.Send(largeEntry()); err != nil {
			return err
		}
		return s.Receive(new(raft.AppendEntriesResponse))
	},
	"snapshot": func(g *bareTransport) error {
		return g.InstallSnapshot("2", "", &raft.InstallSnapshotRequest{Size: 6 << 20}, new(raft.InstallSnapshotResponse), bytes.NewReader(make([]byte, 6<<20)))
	},
}

// acceptOne plays Raft for one request.
func acceptOne(g *bareTransport) {
	select {
	case rpc := <-g.Consumer():
		if rpc.Reader == nil {
			rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			return
		}
		_, err := io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, err)
	case <-g.ctx.Done():
	}
}

func TestRaftRequestLivesWhileBytesFlow(t *testing.T) {
	for name, send := range largeRequests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := narrowPair(t, 64<<10) // the buffer alone outlasts RaftTimeout
				serveAll(t, a, b)
				go acceptOne(openGroup(t, b))
				if err := send(openGroup(t, a)); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestRaftRequestEndsWhenBytesStop(t *testing.T) {
	for name, send := range largeRequests {
		synctest.Test(t, func(t *testing.T) {
			a := newNode(t, helloOf(1), admitAll, inMemory())
			addr, _ := fakePeer(t, a.cfg.Network, helloOf(2))
			a.SetPeer(2, addr)

			began := time.Now()
			err := send(openGroup(t, a))
			if took := time.Since(began).Truncate(time.Second); err == nil || took != RaftTimeout {
				t.Errorf("%s: %v after %s", name, err, took)
			}
		})
	}
}

func TestStalledSnapshotReleasesRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, inMemory())
		serveAll(t, a, b)
		g := openGroup(t, b)
		c := dialAs(t, b, helloOf(1), kindRaft, 0)
		<-time.After(3 * RaftTimeout) // an idle stream stays open

		var head raftEncoder
		if err := head.request(&raft.InstallSnapshotRequest{Size: 100}); err != nil {
			t.Fatal(err)
		}
		mustWrite(t, c, head)
		rpc := within(t, g.Consumer(), "the snapshot")
		<-time.After(2 * progressEvery)
		mustWrite(t, c, []byte("some"))

		_, err := io.Copy(io.Discard, rpc.Reader)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Raft got %v", err)
		}
		rpc.Respond(nil, err)
		if got, err := io.ReadAll(c); !bytes.Equal(got, []byte{raftResponseProgress, 0, 0, 0, 0}) || err != nil {
			t.Errorf("the sender got %x, %v, and should get one report of progress", got, err)
		}
	})
}

func TestVectoredWriteLivesWhileBytesFlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := make([]byte, 5*writeStep)
		rand.NewChaCha8([32]byte{}).Read(want)
		from, to := net.Pipe()
		go func() {
			defer from.Close()
			if err := writeVectored(from, net.Buffers{want[:9], nil, want[9:writeStep], want[writeStep : 4*writeStep+1], want[4*writeStep+1:], nil}); err != nil {
				t.Error(err)
			}
		}()

		if got, err := io.ReadAll(narrowConn{to, 64 << 10}); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes arrived, which differ: %v", len(got), err)
		}
	})
}

func TestCallLivesWhileBytesFlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := narrowPair(t, 1<<20)
		b.Handle(1, func(ctx context.Context, _ Hello, payload []byte) ([]byte, error) {
			if len(payload) == 0 {
				<-ctx.Done()
			}
			return payload, nil
		})
		serveAll(t, a, b)

		for size, want := range map[int]error{6 << 20: nil, 0: context.DeadlineExceeded} {
			ctx, cancel := WithIdleTimeout(t.Context(), 4*time.Second)
			got, err := a.Call(ctx, 2, 1, make([]byte, size))
			cancel()
			if !errors.Is(err, want) || len(got) != size {
				t.Errorf("%d of %d bytes came back: %v", len(got), size, err)
			}
		}
	})
}

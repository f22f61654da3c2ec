package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/testkit/simnet"
)

// patience is how long a test waits before it fails.
const patience = 2 * time.Minute

// GateFunc is a Gate made of a function.
type GateFunc func(peer Hello, raftStream bool) error

func (f GateFunc) Admit(peer Hello, raftStream bool) error { return f(peer, raftStream) }

// admitAll admits every peer.
var admitAll = GateFunc(func(Hello, bool) error { return nil })

func helloOf(node int32) Hello {
	return Hello{ClusterID: "test", NodeID: node, Incarnation: "first", Groups: 2, Version: "v0"}
}

// logLines collects log output, to count lines.
type logLines struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logLines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

func (l *logLines) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.buf.String(), part)
}

// testNode is a Transport whose settings may be changed before it is served.
type testNode struct {
	*Transport
	lines *logLines
}

// Addr is the bound address.
func (n *testNode) Addr() net.Addr { return n.port.listener.Addr() }

// newNode returns a listening transport. serveAll starts it.
func newNode(t testing.TB, hello Hello, gate Gate, change ...func(*Config)) *testNode {
	t.Helper()
	lines := &logLines{}
	cfg := Config{
		Self:   hello,
		Listen: "127.0.0.1:0",
		Logger: hclog.New(&hclog.LoggerOptions{Output: lines, Level: hclog.Info}),
	}
	for _, f := range change {
		f(&cfg)
	}
	n := &testNode{New(cfg, gate), lines}
	if err := n.listen(); err != nil {
		t.Fatalf("listen: %v", err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// inMemory puts nodes on a network for simulated time, of which a stall of the machine takes none.
func inMemory() func(*Config) {
	network := simnet.New(1)
	return func(c *Config) { c.Network, c.Listen = network.Host(c.Self.NodeID), simnet.Address(c.Self.NodeID) }
}

// introduceAll gives every node the addresses of all.
func introduceAll(nodes ...*testNode) {
	for _, n := range nodes {
		for _, m := range nodes {
			n.SetPeer(m.cfg.Self.NodeID, m.Addr().String())
		}
	}
}

func serveAll(t testing.TB, nodes ...*testNode) {
	t.Helper()
	introduceAll(nodes...)
	for _, n := range nodes {
		if err := n.serve(); err != nil {
			t.Fatalf("serve: %v", err)
		}
	}
}

// pair returns nodes 1 and 2, listening and not serving yet.
func pair(t testing.TB, change ...func(*Config)) (a, b *testNode) {
	t.Helper()
	a, b = newNode(t, helloOf(1), admitAll, change...), newNode(t, helloOf(2), admitAll, change...)
	return a, b
}

func testContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

// within returns the next value of ch, or fails the test.
func within[T any](t *testing.T, ch <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-time.After(patience):
		t.Fatalf("waited in vain for %s\n%s", what, stacks())
		panic("unreachable")
	}
}

func stacks() string {
	b := make([]byte, 1<<20)
	return string(b[:runtime.Stack(b, true)])
}

// leaked returns the goroutines that run this package's code, except tests.
func leaked() []string {
	var found []string
	for g := range strings.SplitSeq(stacks(), "\n\n") {
		if strings.Contains(g, "testing.tRunner") || strings.Contains(g, "testing.Main") {
			continue
		}
		if strings.Contains(g, "lockstep/transport.") {
			found = append(found, g)
		}
	}
	return found
}

// wantRefused checks that an error is a refusal with this reason.
func wantRefused(t *testing.T, err error, byPeer bool, part string) {
	t.Helper()
	var refused *RefusedError
	if !errors.As(err, &refused) {
		t.Fatalf("got error %v, want a *RefusedError", err)
	}
	if refused.ByPeer != byPeer || !strings.Contains(refused.Reason, part) {
		t.Fatalf("got refusal %+v, want by-peer %v with %q", refused, byPeer, part)
	}
}

// dialRaw opens a connection to a node, without a handshake.
func dialRaw(t *testing.T, n *testNode) net.Conn {
	t.Helper()
	c, err := n.cfg.Network.Dial(t.Context(), n.Addr().String())
	if err != nil {
		t.Fatalf("dial: %v", err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatalf("set deadline: %v", err)
	}
	return c
}

// dialAs connects to a node and does a correct handshake by hand.
func dialAs(t *testing.T, n *testNode, h Hello, kind streamKind, group uint32) net.Conn {
	t.Helper()
	c := dialRaw(t, n)
	b, err := appendOpening(nil, opening{protocolVersion, kind, group, h})
	if err != nil {
		t.Fatalf("encode opening: %v", err)
	}
	mustWrite(t, c, b)
	a, err := readResponse(c)
	if err != nil || a.refused || a.hello != n.self() {
		t.Fatalf("answer %+v, %v; want a welcome by %+v", a, err, n.self())
	}
	return c
}

func mustWrite(t *testing.T, c net.Conn, b []byte) {
	t.Helper()
	if _, err := c.Write(b); err != nil {
		t.Fatalf("write: %v", err)
	}
}

// wantClosed waits until the other side closes.
func wantClosed(t *testing.T, c net.Conn) {
	t.Helper()
	_, err := io.Copy(io.Discard, c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection was not closed")
	}
}

// fakePeer listens, completes handshakes, and returns the connections for the test to misuse.
func fakePeer(t *testing.T, on Network, h Hello) (addr string, conns <-chan net.Conn) {
	t.Helper()
	ln, err := on.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatalf("listen: %v", err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	out := make(chan net.Conn, 16)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = c.Close() })
			if _, err := readOpening(c); err != nil {
				t.Errorf("fake peer: %v", err)
				return
			}
			b, err := appendResponse(nil, response{protocol: protocolVersion, hello: h})
			if err == nil {
				_, err = c.Write(b)
			}
			if err != nil {
				t.Errorf("fake peer: %v", err)
				return
			}
			out <- c
		}
	}()
	return ln.Addr().String(), out
}

// count is the number of connections that match.
func (r *registry) count(match func(*conn) bool) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for c := range r.conns {
		if match(c) {
			n++
		}
	}
	return n
}

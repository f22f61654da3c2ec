//go:build linux

package gather

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/watch"
)

// pair returns a client, and the node's end, whose last Read emptied the socket.
func pair(t *testing.T) (net.Conn, *Conn) {
	t.Helper()
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := new(net.Dialer).DialContext(t.Context(), "tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	nc, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(); nc.Close() })
	nc.SetReadDeadline(time.Now().Add(time.Minute))
	c := NewConn(nc)
	write(t, client, "first")
	if got := read(c); got != "first" {
		t.Fatalf("read %q", got)
	}
	return client, c
}

func write(t *testing.T, to net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(to, text); err != nil {
		t.Fatal(err)
	}
}

func read(c *Conn) string {
	b := make([]byte, 64)
	n, err := c.Read(b)
	if err != nil {
		return err.Error()
	}
	return string(b[:n])
}

// closedForLong closes a gate without the bound of longestHold.
func closedForLong() *Gate {
	g := new(Gate)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.round = g.newRound()
	g.round.overdue.Stop()
	return g
}

func TestRequestsOfARoundComeWithOneRead(t *testing.T) {
	client, c := pair(t)
	g := closedForLong()
	c.WaitAt(g)
	got := make(chan string, 1)
	go func() { got <- read(c) }()
	for _, request := range []string{"a", "b", "c"} {
		write(t, client, request)
		watch.Pause(t.Context(), 5*time.Millisecond) // time for a Read that does not wait
	}
	g.Open()
	if text := <-got; text != "abc" {
		t.Fatalf("read %q, want all three", text)
	}
	go func() { got <- read(c) }()
	watch.Pause(t.Context(), 5*time.Millisecond)
	write(t, client, "d")
	if text := <-got; text != "d" {
		t.Fatalf("at the open gate: read %q", text)
	}
}

func TestSweepWaitsForReadersButNotForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for busy, want := range map[time.Duration]time.Duration{time.Millisecond: time.Millisecond, time.Hour: longestSweep} {
			var g Gate
			g.Close()
			r := g.join()
			go func() {
				<-r.begin
				watch.Pause(t.Context(), busy)
				r.leave()
			}()
			begin := time.Now()
			if g.Sweep(t.Context()); time.Since(begin) != want {
				t.Errorf("the sweep took %s, want %s", time.Since(begin), want)
			}
			<-g.join().begin
			if time.Since(begin) != longestHold || g.join() != nil {
				t.Errorf("a forgotten gate let its readers go after %s, and is open: %t", time.Since(begin), g.join() == nil)
			}
		}
	})
}

// Whatever the gate does, all bytes come in their order, and then the end.
func TestStreamIsWhole(t *testing.T) {
	client, c := pair(t)
	sent := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	var g Gate
	var wg sync.WaitGroup
	done := make(chan struct{})
	wg.Go(func() {
		defer client.Close()
		for r, rest := rand.New(rand.NewPCG(1, 1)), sent; len(rest) > 0; {
			n := min(len(rest), 1+r.IntN(1<<r.IntN(16)))
			if _, err := client.Write(rest[:n]); err != nil {
				t.Error(err)
				return
			}
			rest = rest[n:]
			watch.Pause(t.Context(), time.Duration(r.IntN(200))*time.Microsecond)
		}
	})
	wg.Go(func() {
		for r := rand.New(rand.NewPCG(2, 2)); !watch.Closed(done); watch.Pause(t.Context(), 100*time.Microsecond) {
			[]func(){g.Close, g.Close, g.Open, func() { g.Sweep(t.Context()) }}[r.IntN(4)]()
		}
	})
	c.WaitAt(&g)
	var got []byte
	var err error
	for b := make([]byte, 4096); err == nil; {
		var n int
		n, err = c.Read(b)
		got = append(got, b[:n]...)
	}
	close(done)
	wg.Wait()
	if !errors.Is(err, io.EOF) || !bytes.Equal(got, sent) {
		t.Errorf("read %d of %d bytes, then: %v", len(got), len(sent), err)
	}
}

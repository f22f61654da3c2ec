//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"lockstep/e2e/harness/links"
)

// TestLink: what a fault of a link does to bytes and connections.
func TestLink(t *testing.T) {
	target, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer target.Close()
	echoed := make(chan struct{})
	go func() { // echoes until the listener closes
		defer close(echoed)
		var wg sync.WaitGroup
		defer wg.Wait()
		for {
			c, err := target.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { defer c.Close(); _, _ = io.Copy(c, c) })
		}
	}()
	w := &links.Network{T: t, Links: map[[2]int]*links.Link{{1, 2}: links.Start(t, target.Addr().String()), {2, 1}: links.Start(t, target.Addr().String())}}
	c, err := net.Dial("tcp", w.Link(1, 2).Ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	echo := func(wait time.Duration) error {
		if _, err := c.Write([]byte("x")); err != nil {
			return err
		}
		_ = c.SetReadDeadline(time.Now().Add(wait))
		_, err := io.ReadFull(c, make([]byte, 1))
		return err
	}
	await := func() error {
		_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
		_, err := io.ReadFull(c, make([]byte, 1))
		return err
	}
	if err := echo(10 * time.Second); err != nil {
		t.Fatalf("through a whole link: %v", err)
	}
	for _, dir := range [][2]int{{1, 2}, {2, 1}} { // there, and back
		undo := w.OneWay(dir[0], dir[1])
		if err := echo(200 * time.Millisecond); err == nil {
			t.Errorf("a byte came through with %v shut", dir)
		}
		undo()
		if err := await(); err != nil {
			t.Errorf("what was held back did not come: %v", err)
		}
	}
	undo := w.Slow(1, 2, 150*time.Millisecond)
	begin := time.Now()
	if err := echo(10 * time.Second); err != nil || time.Since(begin) < 300*time.Millisecond {
		t.Errorf("there and back over a slow link took %s, %v", time.Since(begin), err)
	}
	undo()
	undo = w.Reset(1, 2)
	if err := echo(10 * time.Second); err == nil {
		t.Error("a connection outlived the reset")
	}
	if c, err = net.Dial("tcp", w.Link(1, 2).Ln.Addr().String()); err == nil && echo(10*time.Second) == nil {
		t.Error("a new connection passes while they are refused")
	}
	undo()
	if c, err = net.Dial("tcp", w.Link(1, 2).Ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if err := echo(10 * time.Second); err != nil {
		t.Errorf("after the reset was undone: %v", err)
	}
	if w.Felt() < 4 {
		t.Error(fmt.Errorf("four faults, %d effects counted", w.Felt()))
	}
	_ = c.Close()
	_ = target.Close()
	for _, l := range w.Links {
		l.CloseAll()
	}
	<-echoed
}

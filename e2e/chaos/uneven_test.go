//go:build e2e

package chaos

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"lockstep/e2e/harness"
)

// Faults that make the nodes unequal: in their distance, their timeouts, and the output of their logs.

const blockLog = "block-log"

// farNode puts a node 8 ms from the next one, and 30 ms from the other.
func (x *chaos) farNode(n *harness.Node) (undo func(), landed func() bool) {
	return x.links(n, func(o *harness.Node) []func() {
		roundTrip := 30 * time.Millisecond
		if o.ID == n.ID%3+1 {
			roundTrip = 8 * time.Millisecond
		}
		x.net.Apart(n.ID, o.ID, roundTrip)
		return []func(){func() { x.net.Apart(n.ID, o.ID, 0) }}
	})
}

// withTimeouts returns a node's settings with other timeouts of Raft.
func withTimeouts(settings []string, d time.Duration) []string {
	keys := []string{"raft.heartbeat_timeout", "raft.election_timeout", "raft.leader_lease_timeout"}
	settings = slices.DeleteFunc(slices.Clone(settings), func(s string) bool {
		key, _, _ := strings.Cut(s, "=")
		return slices.Contains(keys, key)
	})
	return append(settings, fmt.Sprint(keys[0], "=", d), fmt.Sprint(keys[1], "=", d), fmt.Sprint(keys[2], "=", d*4/5))
}

// otherTimeouts restarts a node with timeouts that it keeps through later faults. They are short enough
// for a leader to be deposed within certainly.
func (x *chaos) otherTimeouts(n *harness.Node) (undo func(), landed func() bool) {
	n.Settings = withTimeouts(n.Settings, []time.Duration{300, 600, 400}[(int(x.cfg.Seed%3)+n.ID)%3]*time.Millisecond)
	return x.down(syscall.SIGTERM, n.Proc), awaited
}

// longTimeouts lets a node with a timeout of 10 s lead all Raft groups, and cuts it off. Its clients
// still ask it for the ends of the logs.
func (x *chaos) longTimeouts() error {
	n := x.c.Serving()[int(x.cfg.Seed%2)]
	restart := func(settings []string) error {
		x.down(syscall.SIGTERM, n.Proc)()
		n.Settings = settings
		n.StartProxy(x.t)
		return x.awaitHealth()
	}
	before := n.Settings
	if err := restart(withTimeouts(before, 10*time.Second)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(x.t.Context(), time.Minute)
	defer cancel()
	err := harness.WaitUntil(ctx, 200*time.Millisecond, func(ctx context.Context) error {
		leaders, err := x.c.Leaders(ctx)
		for group, leader := range leaders {
			if leader != n.ID {
				_, refused := n.CLI(ctx, "transfer", "--group", fmt.Sprint(group), "--to", fmt.Sprint(n.ID))
				err = errors.Join(err, refused)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	harness.Pause(ctx, time.Second)
	heal, _ := x.links(n, func(o *harness.Node) []func() { return []func(){x.net.OneWay(n.ID, o.ID), x.net.OneWay(o.ID, n.ID)} })
	harness.Pause(ctx, 4*time.Second)
	heal()
	return restart(before)
}

// logPipe is a pipe between a node and its log file.
type logPipe struct {
	in      *os.File
	blocked sync.Mutex // held while nothing is read
}

// pipeLog gives a node a logPipe, if the schedule blocks one.
func (x *chaos) pipeLog(n *harness.Node) {
	if !slices.ContainsFunc(x.cfg.Steps, func(s step) bool { return s.Kind == blockLog }) {
		return
	}
	r, w, err := os.Pipe()
	if err != nil {
		x.t.Fatal(err)
	}
	file, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		x.t.Fatal(err)
	}
	p := &logPipe{in: w}
	x.pipes[n.ID], n.Output = p, w
	x.t.Cleanup(func() { _ = w.Close() })
	go func() { // until the node's last process has ended too
		defer func() { _, _ = r.Close(), file.Close() }()
		for lines := bufio.NewReader(r); ; {
			line, err := lines.ReadBytes('\n')
			p.blocked.Lock()
			if len(line) > 1 {
				_, _ = file.Write(line) // only people and searches read it
			}
			p.blocked.Unlock()
			if err != nil {
				return
			}
		}
	}()
}

// blockLog fills the pipe of a node's log, and resets its connections with a peer, so that Raft has
// something to say. It landed if the node still tells its status, and names the cause there.
func (x *chaos) blockLog(n *harness.Node) (undo func(), landed func() bool) {
	p := x.pipes[n.ID]
	p.blocked.Lock()
	var filler sync.WaitGroup
	filler.Go(func() {
		for range 256 { // a write of up to a page is not mixed with the node's
			_, _ = p.in.Write(bytes.Repeat([]byte{'\n'}, 4096))
		}
	})
	reset := func() {}
	x.after(200*time.Millisecond, func() {
		reset = x.net.Reset(n.ID, n.ID%3+1)
		if err := n.Proc.Signal(syscall.SIGHUP); err != nil { // it logs that
			x.t.Fatal(err)
		}
	})
	x.after(time.Second, func() { reset() })
	return func() { p.blocked.Unlock(); filler.Wait() }, func() bool {
		ctx, cancel := context.WithTimeout(x.t.Context(), 2*time.Second)
		defer cancel()
		s, err := n.Status(ctx)
		return err == nil && strings.Contains(strings.Join(s.Warnings(), "\n"), fmt.Sprintf("node %d: the output of its log is blocked", n.ID))
	}
}

//go:build e2e

package e2e

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// startBrake returns the address of a relay to a broker. While on is set, each Produce takes a
// second.
func startBrake(t *testing.T, broker string, on *atomic.Bool) string {
	return startProduceRelay(t, broker, func([]byte) {
		if on.Load() {
			<-time.After(time.Second)
		}
	})
}

// startProduceRelay returns the address of a relay to a broker. It passes each Produce request to intercept, which may delay or
// modify it.
func startProduceRelay(t *testing.T, broker string, intercept func(request []byte)) string {
	ln, err := net.Listen("tcp", harness.Loopback(harness.FreePort(t)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() }) // the connections end with the node
	serve := func(node net.Conn) {
		defer node.Close()
		to, err := net.Dial("tcp", broker)
		if err != nil {
			return
		}
		defer to.Close()
		go func() { _, _ = io.Copy(node, to); _ = node.Close() }()
		for size := make([]byte, 4); err == nil; {
			if _, err = io.ReadFull(node, size); err != nil {
				return
			}
			request := make([]byte, binary.BigEndian.Uint32(size))
			if _, err = io.ReadFull(node, request); err != nil {
				return
			}
			if binary.BigEndian.Uint16(request) == 0 { // the API key
				intercept(request)
			}
			_, err = (&net.Buffers{size, request}).WriteTo(to)
		}
	}
	go func() {
		for {
			node, err := ln.Accept()
			if err != nil {
				return
			}
			go serve(node)
		}
	}()
	return ln.Addr().String()
}

// TestSlowBroker: a node whose broker takes a second for each Produce hands over, and leads again
// when the broker has caught up. While all brokers are as slow, leaders stay.
func TestSlowBroker(t *testing.T) {
	var brakes []*atomic.Bool
	c := harness.NewClusterWith(t, harness.ClusterOpts{Via: func(b *harness.Broker) string {
		brakes = append(brakes, new(atomic.Bool))
		return startBrake(t, b.Addr(), brakes[len(brakes)-1])
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	const topic, partitions = "slow", 3
	c.CreateTopic(c.Node(1), topic, partitions)
	w := harness.StartWorkload(t, c.Bootstrap(), topic, partitions, 20*time.Millisecond, "p1")
	acks := func(n int) {
		t.Helper()
		if err := w.H.WaitAcks(ctx, partitions, time.Now(), n); err != nil {
			t.Fatal(err)
		}
	}
	status := func(what string, ok func(s *harness.Status, leads bool) bool) (s *harness.Status) {
		t.Helper()
		begin := time.Now()
		harness.WaitFor(t, what, 2*time.Minute, func(ctx context.Context) (err error) {
			if s, err = c.Node(1).Status(ctx); err == nil && !ok(s, slices.Contains(slices.Collect(maps.Values(s.Leaders())), 2)) {
				err = errors.New(strings.Join(s.Problems(), "; "))
			}
			return err
		})
		t.Logf("%s after %s: %q", what, harness.Ms(time.Since(begin)), s.Problems())
		return s
	}
	slow := func(s *harness.Status, node int) bool {
		return strings.Contains(strings.Join(s.Problems(), "\n"), fmt.Sprintf("the broker of node %d is slow", node))
	}
	acks(20)
	before := status("node 2 leads", func(s *harness.Status, leads bool) bool { return leads && s.Healthy })
	for _, b := range brakes {
		b.Store(true)
	}
	status("all are slow", func(s *harness.Status, _ bool) bool { return slow(s, 1) && slow(s, 2) && slow(s, 3) })
	for range 10 {
		acks(1)
	}
	if now := status("still all", func(*harness.Status, bool) bool { return true }); len(c.LogLines("was slow: it lagged")) > 0 {
		t.Errorf("handed over while all were slow: terms %v, then %v", before.Terms(), now.Terms())
	}
	brakes[0].Store(false)
	brakes[2].Store(false)
	status("node 2 hands over", func(s *harness.Status, leads bool) bool { return !leads && slow(s, 2) })
	acks(250)
	status("node 2 still follows", func(s *harness.Status, leads bool) bool {
		if leads {
			t.Error("node 2 got a group back while its broker is behind")
		}
		return true
	})
	brakes[1].Store(false)
	status("node 2 leads again", func(s *harness.Status, leads bool) bool { return leads && s.Healthy })
	if err := w.StopProducing(ctx); err != nil {
		t.Fatal(err)
	}
	c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
}

//go:build e2e

package floating

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

const (
	connections = 2000
	// At each tick one connection sends a request, and one record is written. At every tenth one connection is replaced.
	costTick   = 10 * time.Millisecond
	costRounds = 5
	costSpan   = 10 * time.Second
)

// loaded is a cluster with its clients.
type loaded struct {
	*harness.Site
	name    string
	latency harness.Latencies
}

// TestFloatingCost is a benchmark. Two clusters run side by side, each with 2,000 connections and no failure.
func TestFloatingCost(t *testing.T) {
	if !harness.InOwnNetwork(t) {
		return
	}

	machines, dir := harness.NewMachines(t, 6), harness.RunDir(t)
	var all []*loaded
	for i, name := range []string{"default", "floating"} {
		o := siteOpts()
		o.Dir = filepath.Join(dir, name)
		if name != "floating" {
			o.Floating = nil
		}

		l := &loaded{Site: harness.NewSite(t, slices.Concat(machines[:1], machines[1+3*i:4+3*i]), o), name: name}
		l.CreateTopic(l.Node(1), topic, partitions)
		l.BringLeadersHome()
		all = append(all, l)
	}

	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for _, l := range all {
		open := l.connect()
		clients.Go(func() { l.ask(t.Context(), open) })
		clients.Go(func() { l.write(t.Context()) })
	}

	harness.Pause(t.Context(), costSpan)
	measure(t, all)
}

func (l *loaded) connect() []harness.KeptConn {
	open := make([]harness.KeptConn, connections)
	for i := range open {
		open[i].Addr = l.AppsAddr(1 + i%3)
		if _, err := open[i].RoundTrip(l.T.Context(), harness.APIVersionsRequest(3)); err != nil {
			l.T.Fatal(err)
		}
	}
	return open
}

// ticks yields once in each costTick, at a random moment. With fixed moments, the clusters that happen to share theirs wait for
// each other and find the cores awake, through all rounds.
func ticks(ctx context.Context) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, began := 0, time.Now(); ctx.Err() == nil && yield(i); i++ {
			harness.Pause(ctx, time.Until(began.Add(time.Duration(i)*costTick+rand.N(costTick))))
		}
	}
}

func (l *loaded) ask(ctx context.Context, open []harness.KeptConn) {
	for i := range ticks(ctx) {
		c := &open[i%len(open)]
		if i%10 == 0 {
			c.Close()
		}
		if _, err := c.RoundTrip(ctx, harness.APIVersionsRequest(3)); err != nil && ctx.Err() == nil {
			l.T.Errorf("%s: %v", l.name, err)
		}
	}

	for i := range open {
		open[i].Close()
	}
}

func (l *loaded) write(ctx context.Context) {
	leaders, err := harness.PartitionLeaders(ctx, l.Node(1), topic, partitions)
	if err != nil {
		l.T.Error(err)
		return
	}

	c := harness.KeptConn{Addr: l.AppsAddr(leaders[0])}
	defer c.Close()
	for range ticks(ctx) {
		began := time.Now()
		if _, err := c.RoundTrip(ctx, harness.RawProduceRequest(topic, 0, harness.FixedBatch("x").Encode(), time.Minute)); err == nil {
			l.latency.Add(time.Since(began))
		}
	}
}

// cpu returns the seconds that the nodes and the helpers have used.
func (l *loaded) cpu() [2]float64 {
	nodes := []*harness.Process{l.Node(1).Proc, l.Node(2).Proc, l.Node(3).Proc}
	return [2]float64{harness.Used(nodes).CPU, harness.Used(slices.Collect(maps.Values(l.Helpers))).CPU}
}

func measure(t *testing.T, all []*loaded) {
	lines := make([]string, len(all))
	for range costRounds {
		var before [][2]float64
		for _, l := range all {
			l.latency.Reset()
			before = append(before, l.cpu())
		}
		harness.Pause(t.Context(), costSpan)

		for i, l := range all {
			if l.latency.Count() == 0 {
				t.Fatalf("%s has acknowledged nothing", l.name)
			}
			percent := func(of int) float64 { return 100 * (l.cpu()[of] - before[i][of]) / costSpan.Seconds() / 3 }
			lines[i] += fmt.Sprintf("   %4.1f+%3.1f%% %4.2f ms", percent(0), percent(1), l.latency.At(0.5))
		}
	}

	t.Log("for each round: the CPU of a node and of a helper, and a record's median latency")
	for i, l := range all {
		t.Logf("%-9s%s", l.name, lines[i])
	}
}

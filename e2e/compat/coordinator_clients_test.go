//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// lossClient is a client library, used in one way.
type lossClient struct {
	name    string
	cl      *compatClient
	options func(member int) []string
	// rejoins says that it gives its partitions up if the coordinator's port is closed, with
	// Kafka too.
	rejoins bool
}

// lossClients are the client libraries whose groups must not notice anything.
func lossClients(t *testing.T, dir string, only *regexp.Regexp) []*lossClient {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	java, err := javaClients(ctx, t, dir)
	golang, errGo := goClients(ctx, t, dir)
	python, errPython := pythonClients(ctx, t, dir)
	if err := errors.Join(err, errGo, errPython); err != nil {
		t.Fatal(err)
	}
	with := func(options ...string) func(int) []string { return func(int) []string { return options } }
	all := []*lossClient{
		{name: "Java, eager", cl: java[0], options: with("assignor=RangeAssignor")},
		{name: "Java, cooperative", cl: java[0], options: with("assignor=CooperativeStickyAssignor")},
		{name: "Java, static members", cl: java[0], options: func(member int) []string { return []string{"instance=m" + strconv.Itoa(member)} }},
		{name: "Java, consumer protocol", cl: java[0], options: with("protocol=consumer")},
	}
	for _, cl := range append(golang, python...) {
		switch cl.name {
		case "sarama":
			all = append(all, &lossClient{name: cl.id(), cl: cl, options: with(), rejoins: true})
		case "franz-go", "confluent-kafka", "kafka-python":
			all = append(all, &lossClient{name: cl.id(), cl: cl, options: with()})
			if cl.name != "kafka-python" {
				all = append(all, &lossClient{name: cl.name + ", consumer protocol", cl: cl, options: with("protocol=consumer")})
			}
		}
	}
	return slices.DeleteFunc(all, func(cl *lossClient) bool { return !only.MatchString(cl.name) })
}

// lossCount is what was counted of a consumer group.
type lossCount struct {
	repeated int // records that were processed before
	assigned int // times that a member was given partitions
}

func (c lossCount) plus(d lossCount) lossCount {
	return lossCount{c.repeated + d.repeated, c.assigned + d.assigned}
}

func (c lossCount) String() string {
	return fmt.Sprintf("%d repeated, %d assignments", c.repeated, c.assigned)
}

// lossGroup is a consumer group of two processes. It belongs to one goroutine.
type lossGroup struct {
	cl      *lossClient
	name    string
	members []*clientProcess
	read    []int // lines of each member that were counted
	seen    map[[2]int64]bool
	so      lossCount
	byWay   map[string]lossCount
	reader  map[int32]int // who has read a partition last
	moved   time.Time     // when that changed
	newest  map[int32]int64
}

func startLossGroup(t *testing.T, seeds []string, cl *lossClient) *lossGroup {
	t.Helper()
	name := "loss-" + strings.Map(func(r rune) rune {
		if strings.ContainsRune(" ,()", r) {
			return '-'
		}
		return r
	}, cl.name)
	g := &lossGroup{cl: cl, name: name, read: make([]int, lossMembers), seen: make(map[[2]int64]bool), byWay: make(map[string]lossCount), reader: make(map[int32]int), newest: make(map[int32]int64)}
	for i := range lossMembers {
		m, err := cl.cl.start(append([]string{"group", "bootstrap=" + strings.Join(seeds, ","), "topic=" + lossTopic, "group=" + name,
			"session=30000", "commit=2000"}, cl.options(i)...)...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := m.proc.Kill9(); err != nil {
				t.Error(err)
			}
		})
		g.members = append(g.members, m)
	}
	return g
}

// count takes in what the members have printed since.
func (g *lossGroup) count() lossCount {
	for i, m := range g.members {
		all := m.stdout.Snapshot()
		for _, line := range all[g.read[i]:] {
			switch e, _ := parseEvent(line); e.Event {
			case "assigned":
				g.so.assigned++
			case "record":
				at := [2]int64{int64(e.Partition), e.Offset}
				if g.seen[at] {
					g.so.repeated++
				}
				g.seen[at] = true
				g.newest[e.Partition] = max(g.newest[e.Partition], e.Offset)
				if who, ok := g.reader[e.Partition]; !ok || who != i {
					g.reader[e.Partition], g.moved = i, time.Now()
				}
			}
		}
		g.read[i] = len(all)
	}
	return g.so
}

// reaches returns when the group has processed so many records.
func (g *lossGroup) reaches(ctx context.Context, records int) error {
	ctx, cancel := context.WithTimeout(ctx, lossCatchUp)
	defer cancel()
	return harness.WaitUntil(ctx, 200*time.Millisecond, func(context.Context) error {
		g.count()
		if err := g.running(); err != nil {
			return err
		}
		if len(g.seen) < records {
			return fmt.Errorf("%d of %d records were processed", len(g.seen), records)
		}
		return nil
	})
}

func (g *lossGroup) running() error {
	for i, m := range g.members {
		if m.proc.Exited() {
			return fmt.Errorf("member %d has ended: %s %s", i, harness.LastBytes(m.stdout.Text(), 300), harness.LastBytes(m.stderr.Text(), 500))
		}
	}
	return nil
}

// settle returns when both members read, and have had the same partitions for a while.
func (g *lossGroup) settle(ctx context.Context, t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, lossCatchUp)
	defer cancel()
	err := harness.WaitUntil(ctx, 200*time.Millisecond, func(context.Context) error {
		g.count()
		if err := g.running(); err != nil {
			return err
		}
		readers := slices.Sorted(maps.Values(g.reader))
		if len(readers) < lossPartitions || len(slices.Compact(readers)) < lossMembers || time.Since(g.moved) < 5*time.Second {
			return fmt.Errorf("partitions are read by the members %v since %s", g.reader, time.Since(g.moved).Round(time.Second))
		}
		return nil
	})
	if err != nil {
		t.Fatalf("%s: %v", g.cl.name, err)
	}
}

// lossFeeder produces what the groups and the application read.
type lossFeeder struct {
	cl      *kgo.Client
	cancel  context.CancelFunc
	done    chan struct{}
	answers atomic.Int64
	refused atomic.Int64
	next    atomic.Int64 // number of the next record
	app     bool         // it feeds the application, too
}

func startLossFeeder(t *testing.T, seeds []string, app bool) *lossFeeder {
	t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(seeds), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	f := &lossFeeder{cl: cl, app: app, cancel: cancel, done: make(chan struct{})}
	go f.run(ctx)
	t.Cleanup(sync.OnceFunc(func() { cancel(); <-f.done; cl.Close() }))
	return f
}

func (f *lossFeeder) run(ctx context.Context) {
	defer close(f.done)
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		for range max(1, lossPartitions/4) {
			f.produce(ctx, int(f.next.Add(1)-1))
		}
	}
}

func (f *lossFeeder) produce(ctx context.Context, i int) {
	ctx = context.WithoutCancel(ctx)
	r := &kgo.Record{Topic: lossTopic, Partition: int32(i % lossPartitions), Value: fmt.Appendf(nil, "l-%d.", i)}
	f.cl.Produce(ctx, r, func(_ *kgo.Record, err error) {
		if err != nil {
			f.refused.Add(1)
			return
		}
		f.answers.Add(1)
	})
	if !f.app {
		return
	}
	for _, r := range streamsInput(lossApp, i) {
		f.cl.Produce(ctx, r, func(_ *kgo.Record, err error) {
			if err != nil {
				f.refused.Add(1)
			}
		})
	}
}

func (f *lossFeeder) acked() int { return int(f.answers.Load()) }

// sent is how many records each group gets, once the feeder was stopped.
func (f *lossFeeder) sent() int { return int(f.next.Load()) }

func (f *lossFeeder) stop(ctx context.Context, t *testing.T) {
	t.Helper()
	f.cancel()
	<-f.done
	if err := f.cl.Flush(ctx); err != nil || f.refused.Load() > 0 {
		t.Fatalf("%d records were refused, %v", f.refused.Load(), err)
	}
}

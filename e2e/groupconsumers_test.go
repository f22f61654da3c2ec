//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// consumers is a consumer group that notes what it processed, what it committed,
// and what other clients can read of that. Its fields are guarded by mu.
type consumers struct {
	t            *testing.T
	c            *harness.Cluster
	topic, group string
	partitions   int32
	clients      []*kgo.Client
	cancel       context.CancelFunc
	wg           sync.WaitGroup
	gaveUp       atomic.Bool // a member has ended its session because a port was closed

	mu        sync.Mutex
	processed map[int32]map[int64]time.Time // first time, by offset
	commits   map[int32][]time.Time         // when a commit was acknowledged
	atLeast   map[int32]int64               // what a read of the committed offset must not be below
	repeats   int
	reads     int
	changed   chan struct{}
}

func startGroup(t *testing.T, c *harness.Cluster, topic, group string, partitions int32) *consumers {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	g := &consumers{t: t, c: c, topic: topic, group: group, partitions: partitions, cancel: cancel,
		processed: make(map[int32]map[int64]time.Time), atLeast: make(map[int32]int64), commits: make(map[int32][]time.Time), changed: make(chan struct{})}
	for n := range groupMembers {
		cl, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()),
			kgo.ClientID(fmt.Sprint("member-", n)), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
			kgo.SessionTimeout(groupSession), kgo.HeartbeatInterval(500*time.Millisecond), kgo.RebalanceTimeout(10*time.Second),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(500*time.Millisecond),
			kgo.WithHooks(g), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())...)
		if err != nil {
			t.Fatal(err)
		}
		g.clients = append(g.clients, cl)
		g.wg.Go(func() { defer cl.CloseAllowingRebalance(); g.consume(ctx, cl) })
	}
	g.wg.Go(func() { g.observe(ctx) })
	t.Cleanup(func() { g.stop() })
	return g
}

// OnGroupManageError is franz-go's hook for the end of a member's session.
func (g *consumers) OnGroupManageError(err error) {
	g.t.Logf("a member's session has ended: %v", err)
	if errors.Is(err, syscall.ECONNREFUSED) {
		g.gaveUp.Store(true)
	}
}

// balanced returns an error unless each member has committed its share of the partitions.
func (g *consumers) balanced() error {
	for i, cl := range g.clients {
		if n := len(cl.CommittedOffsets()[g.topic]); n < int(g.partitions)/len(g.clients) {
			return fmt.Errorf("member %d has %d partitions", i, n)
		}
	}
	return nil
}

// generations names the members, and the generation that each is in.
func (g *consumers) generations() string {
	var all []string
	for _, cl := range g.clients {
		id, generation := cl.GroupMetadata()
		all = append(all, fmt.Sprintf("%s in %d", id, generation))
	}
	return strings.Join(all, ", ")
}

// stop ends the members and returns how often offsets were read.
func (g *consumers) stop() int {
	g.cancel()
	g.wg.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reads
}

// consume processes records, then commits them, until ctx ends.
func (g *consumers) consume(ctx context.Context, cl *kgo.Client) {
	for ctx.Err() == nil {
		fetches := cl.PollRecords(ctx, 200)
		records := fetches.Records()
		g.note(records)
		if len(records) > 0 {
			try, cancel := context.WithTimeout(ctx, 5*time.Second)
			err := cl.CommitRecords(try, records...)
			cancel()
			if err == nil {
				g.noteCommitted(records)
			}
		}
		cl.AllowRebalance()
	}
}

func (g *consumers) note(records []*kgo.Record) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range records {
		p := g.processed[r.Partition]
		if p == nil {
			p = make(map[int64]time.Time)
			g.processed[r.Partition] = p
		}
		if _, again := p[r.Offset]; again {
			g.repeats++
			continue
		}
		p[r.Offset] = time.Now()
	}
	close(g.changed)
	g.changed = make(chan struct{})
}

func (g *consumers) noteCommitted(records []*kgo.Record) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range records {
		g.atLeast[r.Partition] = max(g.atLeast[r.Partition], r.Offset+1)
		if n := len(g.commits[r.Partition]); n == 0 || g.commits[r.Partition][n-1] != now {
			g.commits[r.Partition] = append(g.commits[r.Partition], now)
		}
	}
	close(g.changed)
	g.changed = make(chan struct{})
}

// observe reads the group's offsets all the time, from its current coordinator.
func (g *consumers) observe(ctx context.Context) {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		g.mu.Lock()
		atLeast := make(map[int32]int64, len(g.atLeast))
		maps.Copy(atLeast, g.atLeast)
		g.mu.Unlock()
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		node, err := findCoordinator(ctx, g.c, g.group)
		if err == nil {
			var got map[int32]int64
			if got, err = harness.CommittedOffsets(ctx, g.c.Node(node).KafkaAddr(), g.group, g.topic, g.partitions); err == nil {
				g.check(node, got, atLeast)
			}
		}
		cancel()
	}
}

// check holds what was read to what had been committed, or read, before.
func (g *consumers) check(node int, got, atLeast map[int32]int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.reads++
	for p, least := range atLeast {
		if got[p] < least {
			g.t.Errorf("node %d says that partition %d is committed up to %d; it was %d before", node, p, got[p], least)
		}
	}
	for p, o := range got {
		if o > 0 {
			g.atLeast[p] = max(g.atLeast[p], o)
		}
	}
}

// waitProcessed waits until records of every partition were processed and
// committed after since, and returns how long after since the last was.
func (g *consumers) waitProcessed(ctx context.Context, when string, since time.Time, limit time.Duration) time.Duration {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var last time.Time
	err := g.waitFor(ctx, func() bool {
		last = since
		for p := range g.partitions {
			first := time.Time{}
			for _, at := range g.commits[p] {
				// Within the first second it may be a response from before.
				if at.After(since.Add(time.Second)) {
					first = at
					break
				}
			}
			if first.IsZero() {
				return false
			}
			if first.After(last) {
				last = first
			}
		}
		return true
	})
	if err != nil {
		g.t.Fatalf("%s the group does not read every partition: %v", when, err)
	}
	return last.Sub(since)
}

// waitAll waits until every record below the ends was processed and committed.
func (g *consumers) waitAll(ctx context.Context, ends map[int32]int64) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	missing := ""
	err := g.waitFor(ctx, func() bool {
		missing = ""
		for p, end := range ends {
			for o := range end {
				if _, ok := g.processed[p][o]; !ok {
					missing = fmt.Sprintf("offset %d of partition %d, which ends at %d", o, p, end)
					return false
				}
			}
		}
		return true
	})
	if err != nil {
		g.t.Errorf("skipped: %s: %v", missing, err)
	}
}

func (g *consumers) waitFor(ctx context.Context, ok func() bool) error {
	for {
		g.mu.Lock()
		done, changed := ok(), g.changed
		g.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// coordinator is the node that coordinates the group now.
func (g *consumers) coordinator(ctx context.Context) int {
	g.t.Helper()
	var id int
	harness.WaitFor(g.t, "a coordinator", 30*time.Second, func(context.Context) (err error) {
		id, err = findCoordinator(ctx, g.c, g.group)
		return err
	})
	return id
}

// findCoordinator asks one node after the other. Any goroutine may call it.
func findCoordinator(ctx context.Context, c *harness.Cluster, group string) (int, error) {
	var errs error
	for _, n := range c.Serving() {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.SetVersion(3)
		req.CoordinatorKey = group
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		resp, err := harness.RawCall[*kmsg.FindCoordinatorResponse](ctx, n.KafkaAddr(), req)
		cancel()
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err == nil {
			return int(resp.NodeID), nil
		}
		errs = errors.Join(errs, err)
	}
	return 0, errs
}

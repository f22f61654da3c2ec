//go:build e2e

// Package shares runs the members of a share group, and writes what they see into a history for package check.
package shares

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

const (
	// Name is that of the share group.
	Name = "queue"
	// ShortLocks lets a broker's share groups have locks that expire within a test.
	ShortLocks = "group.share.min.record.lock.duration.ms=1000"

	deliveryLimit = 6
	askTimeout    = 5 * time.Second
)

// Group is a share group with read_committed that begins at the start of its topics.
type Group struct {
	c        *harness.Cluster
	log      *check.Log
	topics   []string
	sessions atomic.Int64
	members  sync.WaitGroup
	cancel   context.CancelFunc
}

type partition struct {
	topic  [16]byte
	number int32
}

// New creates the share group, as soon as the cluster offers that.
func New(t *testing.T, c *harness.Cluster, log *check.Log, topics ...string) *Group {
	t.Helper()
	g := &Group{c: c, log: log, topics: topics, cancel: func() {}}
	t.Cleanup(g.stop)
	via := c.Serving()[0].KafkaAddr()
	harness.WaitFor(t, "a share group", time.Minute, func(ctx context.Context) error {
		err := Configure(ctx, via, Name, "share.record.lock.duration.ms", "2000")
		if errors.Is(err, kerr.InvalidConfig) { // the brokers lack ShortLocks
			err = Configure(ctx, via, Name, "share.record.lock.duration.ms", "15000")
		}
		for _, topic := range topics {
			err = errors.Join(err, Reset(ctx, via, Name, topic, 0))
		}
		return errors.Join(err, Configure(ctx, via, Name, "share.isolation.level", "read_committed", "share.delivery.count.limit", fmt.Sprint(deliveryLimit)))
	})
	return g
}

// ledAt returns the partitions that a node says it leads.
func (g *Group) ledAt(ctx context.Context, addr string) (map[partition]string, error) {
	resp, err := metadata(ctx, addr, g.topics...)
	if err != nil {
		return nil, err
	}
	led := map[partition]string{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if slices.ContainsFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool {
				return b.NodeID == p.Leader && fmt.Sprint(b.Host, ":", b.Port) == addr
			}) {
				led[partition{t.TopicID, p.Partition}] = *t.Topic
			}
		}
	}
	return led, nil
}

// Run starts two members at each node. They accept, release, reject, renew, hang and die.
func (g *Group) Run() { g.start(2, misbehave) }

func (g *Group) start(each int, step func(context.Context, *Session) error) {
	ctx, cancel := context.WithCancel(context.Background())
	g.cancel = cancel
	for _, n := range slices.Repeat(g.c.Serving(), each) {
		g.members.Go(func() {
			for harness.Pause(ctx, 100*time.Millisecond) {
				s := g.Session(n)
				for err := error(nil); err == nil && ctx.Err() == nil; {
					err = step(ctx, s)
				}
				s.Close()
			}
		})
	}
}

func (g *Group) stop() {
	g.cancel()
	g.members.Wait()
}

func misbehave(ctx context.Context, s *Session) error {
	if err := s.Fetch(ctx, 1+rand.Int32N(500), mostlyAccept); err != nil {
		return err
	}
	harness.Pause(ctx, 100*time.Millisecond)
	switch n := rand.IntN(200); {
	case !s.Holds() || n >= 100: // the next fetch acknowledges
		return nil
	case n < 4:
		return errors.New("the member dies")
	case n < 6:
		harness.Pause(ctx, min(s.lock*5/4, 3*time.Second))
	case n < 8:
		harness.Pause(ctx, min(s.lock*3/5, 2*time.Second))
		if err := s.Acknowledge(ctx, All(check.Renew)); err != nil {
			return err
		}
		harness.Pause(ctx, min(s.lock*3/5, 2*time.Second))
	}
	return s.Acknowledge(ctx, mostlyAccept)
}

// mostlyAccept always releases a few records, so that they reach the delivery limit.
func mostlyAccept(offset int64) check.Ack {
	switch n := rand.IntN(100); {
	case n < 4 || offset%997 == 7:
		return check.Release
	case n < 8:
		return check.Reject
	}
	return check.Accept
}

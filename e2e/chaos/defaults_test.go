//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	// oldTopic has no retention of its own. The brokers' files keep records for a week, and its are older.
	oldTopic   = "chaos-old"
	oldRecords = 50
	oldAge     = 30 * 24 * time.Hour

	defaultRetention = "log.retention.ms"
)

var errOldRecordsLost = errors.New("records are deleted that the cluster's default keeps for ever")

// keepForEver sets the cluster's default retention, and writes records that only it keeps.
func keepForEver(ctx context.Context, c *harness.Cluster) error {
	via := c.Serving()[0]
	err := harness.WaitUntil(ctx, 200*time.Millisecond, func(ctx context.Context) error {
		resp, err := harness.RawRoundTrip(ctx, via.KafkaAddr(), alterRequest(kmsg.ConfigResourceTypeBroker, "", map[string]string{defaultRetention: "-1"}))
		if err == nil && !wasAltered(resp) {
			err = fmt.Errorf("set the cluster's default: %+v", resp)
		}
		return err
	})
	for _, n := range c.Serving() { // the mutant's nodes learn it from their brokers
		err = errors.Join(err, awaitUnlimited(ctx, n.KafkaAddr(), kmsg.ConfigResourceTypeBroker, fmt.Sprint(n.ID), defaultRetention))
	}
	if err != nil {
		return err
	}
	c.CreateTopic(via, oldTopic, 1)
	cl, err := kgo.NewClient(harness.ClientOpts(c.Bootstrap())...)
	if err != nil {
		return err
	}
	defer cl.Close()
	var records []*kgo.Record
	for range oldRecords {
		records = append(records, &kgo.Record{Topic: oldTopic, Value: []byte("old"), Timestamp: time.Now().Add(-oldAge)})
	}
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	c.WaitBrokersHold(c.Serving(), oldTopic, map[int32]int64{0: oldRecords})
	return nil
}

// unlimited returns nil if a setting is described as -1.
func unlimited(ctx context.Context, addr string, kind kmsg.ConfigResourceType, resource, name string) error {
	resp, err := harness.RawCall[*kmsg.DescribeConfigsResponse](ctx, addr, &kmsg.DescribeConfigsRequest{Version: 1,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: resource}}})
	if err != nil {
		return err
	}
	if len(resp.Resources) != 1 || !slices.ContainsFunc(resp.Resources[0].Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Name == name && c.Value != nil && *c.Value == "-1"
	}) {
		return fmt.Errorf("%s is not -1 at %s", name, addr)
	}
	return nil
}

func awaitUnlimited(ctx context.Context, addr string, kind kmsg.ConfigResourceType, resource, name string) error {
	return harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error { return unlimited(ctx, addr, kind, resource, name) })
}

// newDisk starts a node's broker again without its data, and returns when it has the end of oldTopic.
func newDisk(ctx context.Context, c *harness.Cluster, n *harness.Node) error {
	c.WipeBrokerOf(ctx, n)
	var lost error
	err := harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		if lost = oldRecordsLost(ctx, c); lost != nil {
			return nil
		}
		end, err := harness.EndOffset(ctx, n.Broker.Addr(), oldTopic, 0)
		if err == nil && end < oldRecords {
			err = fmt.Errorf("the broker of node %d has %d old records", n.ID, end)
		}
		return err
	})
	return errors.Join(lost, err)
}

// oldRecordsLost fails if a broker that responds has deleted some.
func oldRecordsLost(ctx context.Context, c *harness.Cluster) error {
	for _, n := range c.Serving() {
		if start, err := harness.ListOffset(ctx, n.Broker.Addr(), oldTopic, 0, -2); err == nil && start > 0 {
			return fmt.Errorf("%w: %s begins at %d on the broker of node %d", errOldRecordsLost, oldTopic, start, n.ID)
		}
	}
	return nil
}

// awaitDefaults returns when every broker has the cluster's default again, and the old records.
func awaitDefaults(ctx context.Context, c *harness.Cluster) error {
	var lost error
	err := harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) (err error) {
		for _, n := range c.Serving() {
			err = errors.Join(err, unlimited(ctx, n.Broker.Addr(), kmsg.ConfigResourceTypeBroker, "", defaultRetention))
		}
		if lost = oldRecordsLost(ctx, c); lost != nil {
			return nil
		}
		return err
	})
	return errors.Join(lost, err)
}

// newDisks gives every broker a new disk, each when the cluster is healthy again.
func (x *chaos) newDisks() error {
	ctx, cancel := context.WithTimeout(x.t.Context(), 3*x.healLimit())
	defer cancel()
	if err := keepForEver(ctx, x.c); err != nil {
		return err
	}
	x.loss.outdated = true
	for _, n := range x.c.Serving() {
		if err := newDisk(ctx, x.c, n); err != nil {
			return fmt.Errorf("node %d: %w", n.ID, err)
		}
		if err := x.awaitRefill(); err != nil {
			return fmt.Errorf("after the new disk of node %d: %w", n.ID, err)
		}
	}
	ctx, cancel = context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return awaitDefaults(ctx, x.c)
}

// forgetDefaults: the last broker that was given the cluster's default gets a new disk.
var forgetDefaults = mutantCase{name: "forget-defaults", settings: func(*harness.Node) []string {
	return []string{"topics.retention_check_interval=500ms"}
}, prepare: func(m *mutantRun) {
	if err := errors.Join(keepForEver(m.ctx, m.c), newDisk(m.ctx, m.c, m.c.Node(1)), newDisk(m.ctx, m.c, m.c.Node(2))); err != nil {
		m.t.Fatal(err)
	}
}, run: func(m *mutantRun) {
	ctx, cancel := context.WithTimeout(m.ctx, scheduleLimit-time.Second)
	defer cancel()
	if err := errors.Join(newDisk(ctx, m.c, m.c.Node(3)), awaitDefaults(ctx, m.c)); errors.Is(err, errOldRecordsLost) {
		m.l.fatal("%v", err)
	} else if err != nil {
		m.t.Logf("the schedule goes on: %v", err)
	}
}}

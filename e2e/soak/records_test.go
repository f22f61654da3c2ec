//go:build e2e

package soak

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/soak/growth"
)

// checkRecords compares what the producers were told with what the cluster holds, once the load has stopped.
func (c *cluster) checkRecords(l *load) *growth.Outcome {
	outcome := &growth.Outcome{}
	_, outcome.Acknowledged = l.events.Counts()
	for _, end := range l.transactions {
		outcome.Acknowledged += len(ordersOf(0)) * harness.BoolInt(end == committed)
	}

	for _, check := range []func(context.Context, *load) error{c.checkEvents, c.checkOrders, c.checkReplicas} {
		// A broker may still be catching up, and a read may meet an election. A lost or repeated record stays so.
		if err := retry(c.T.Context(), func(ctx context.Context) error { return check(ctx, l) }); err != nil {
			outcome.Findings = append(outcome.Findings, err.Error())
		}
	}
	return outcome
}

// checkEvents reads each broker directly. It must have every acknowledged record once, at its offset.
func (c *cluster) checkEvents(ctx context.Context, l *load) (err error) {
	dumps := map[int]harness.Dump{}
	for _, n := range c.Nodes {
		if dumps[n.ID], err = harness.ReadBroker(ctx, n.Broker.Addr(), eventsTopic, partitions); err != nil {
			return err
		}
	}

	if found := l.events.Check(dumps, partitions); len(found.Lines) > 0 {
		return fmt.Errorf("%s has the findings %v: %q", eventsTopic, found.ByKind, found.Lines)
	}
	return nil
}

// checkOrders wants each committed transaction once, no aborted one, and of any other all records or none.
func (c *cluster) checkOrders(ctx context.Context, l *load) error {
	times, err := c.readCommittedOrders(ctx)
	if err != nil {
		return err
	}

	for i, end := range l.transactions {
		records := ordersOf(i)
		want := harness.BoolInt(end == committed || end == unknown && times[string(records[0].Value)] > 0)
		for _, record := range records {
			if got := times[string(record.Value)]; got != want {
				return fmt.Errorf("%s/%d has the record of transaction %d %d times, want %d", ordersTopic, record.Partition, i, got, want)
			}
		}
	}
	return nil
}

// readCommittedOrders counts how often a consumer with read_committed gets each value.
func (c *cluster) readCommittedOrders(ctx context.Context) (map[string]int, error) {
	client, err := c.client("writer", kgo.ConsumeTopics(ordersTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	defer context.AfterFunc(ctx, client.Close)()

	// A consumer is not shown markers, so one more record tells it where each partition ends.
	ends := map[int32]int64{}
	for p := range int32(partitions) {
		last := &kgo.Record{Topic: ordersTopic, Partition: p}
		if err := client.ProduceSync(ctx, last).FirstErr(); err != nil {
			return nil, err
		}
		ends[p] = last.Offset
	}

	times := map[string]int{}
	for len(ends) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, fmt.Errorf("read %s: %w", ordersTopic, err)
		}
		for _, record := range fetches.Records() {
			times[string(record.Value)]++
			if record.Offset >= ends[record.Partition] {
				delete(ends, record.Partition)
			}
		}
	}
	return times, nil
}

// checkReplicas wants a healthy cluster whose brokers have identical logs.
func (c *cluster) checkReplicas(ctx context.Context, _ *load) error {
	if _, err := c.Node(1).CLI(ctx, "status"); err != nil {
		return err
	}
	_, err := c.Node(1).CLI(ctx, "verify")
	return err
}

//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"lockstep/e2e/harness"
)

// recreatedFeature deletes the topic of a running idempotent producer and
// creates it again between two of its records, a second apart. What the producer
// sends from then on stands in the new topic, from offset 0.
func recreatedFeature(ctx context.Context, r *compatRun) (err error) {
	p := produced{partitions: 1, prefix: "r", count: 10, size: 20, idempotent: true, rate: 1}
	if p.topic, err = r.withTopic(ctx, "recreated", p.partitions); err != nil {
		return err
	}
	producer, err := r.cl.start(append([]string{"produce"}, p.args(r.c.Bootstrap())...)...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, producer.proc.Kill9()) }()
	if err := r.waitRecords(ctx, p.topic, p.partitions, 3); err != nil {
		return err
	}
	if err := harness.DeleteTopic(ctx, r.c.Node(1).KafkaAddr(), p.topic); err != nil {
		return err
	}
	if err := createConfigured(ctx, r.c.Node(2).KafkaAddr(), p.topic, p.partitions); err != nil {
		return err
	}
	if err := producer.waitFor(ctx, joinWait, "produce", ended); err != nil {
		return err
	}
	events, err := outcome(producer.stdout.Snapshot())
	if err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	records, err := onEveryBroker(ctx, r.c.Nodes, p.topic, p.partitions, 4)
	if err != nil {
		return err
	}
	return checkTail(events, records, p)
}

// checkTail: the new topic has the last records that were sent, each once and in
// order, where they were acknowledged.
func checkTail(events []compatEvent, records []fullRecord, p produced) error {
	first := p.count - len(records)
	for i, r := range records {
		if r.offset != int64(i) || r.id != p.prefix+"-"+strconv.Itoa(first+i) {
			return fmt.Errorf("record %s stands at offset %d of %d", r.id, r.offset, len(records))
		}
	}
	for _, e := range events {
		i := slices.IndexFunc(records, func(r fullRecord) bool { return r.id == e.Value })
		if e.Event == "acked" && i >= 0 && e.Offset >= 0 && e.Offset != int64(i) {
			return fmt.Errorf("record %s was acknowledged at offset %d and stands at %d", e.Value, e.Offset, i)
		}
	}
	return nil
}

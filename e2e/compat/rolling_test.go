//go:build e2e

package compat

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
)

// rollingChange replaces the members of a consumer group one by one: by members with the consumer protocol, and
// then by classic ones. The coordinator is killed while it has one of each.
func rollingChange(ctx context.Context, r *compatRun) error {
	if !r.cl.knowsConsumerProtocol() {
		return fmt.Errorf("%w: it knows the classic protocol only", errClientCannot)
	}
	topic, err := r.withTopic(ctx, "rolled", compatGroupPartitions)
	if err != nil {
		return err
	}
	g := &groupRun{r: r, topic: topic, group: r.topic("rolled")}
	defer g.killAll()
	for step, option := range []string{"session=24000", "protocol=consumer", "session=24000"} {
		g.options = []string{option}
		m, err := g.join()
		if err == nil && step > 0 {
			err = g.succeeds(ctx, m, g.members[step-1])
		}
		if err == nil {
			err = g.sees(ctx, m, fmt.Sprint("alone", step))
		}
		if err != nil {
			return fmt.Errorf("member %d, with %s: %w", step+1, option, err)
		}
	}
	return errors.Join(g.members[2].stop(ctx), g.oneOwnerAtATime())
}

// succeeds stops the old member when both have read and committed side by side.
func (g *groupRun) succeeds(ctx context.Context, m, old *clientProcess) error {
	if err := g.share(ctx, m, old); err != nil {
		return err
	}
	g.r.ticket.await()
	if err := produceTo(ctx, g.r.c, g.topic, compatGroupPartitions, "both", groupBatch); err != nil {
		return err
	}
	end := int64(2 * (len(g.members) - 1) * groupBatch / compatGroupPartitions)
	if err := soon(ctx, joinWait, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		got, err := compatCommittedOffsets(ctx, g.r.c, g.group, g.topic, compatGroupPartitions)
		for p := range int32(compatGroupPartitions) {
			if err == nil && got[p] != end {
				err = fmt.Errorf("the two members have committed %v of %d", got, end)
			}
		}
		return err
	}); err != nil {
		return err
	}
	return old.stop(ctx)
}

// oneOwnerAtATime follows what the members say that they own, by the machine's clock.
func (g *groupRun) oneOwnerAtATime() error {
	type change struct {
		At         int64
		Partitions []int32
		member     int
	}
	var all []change
	for i, m := range g.members {
		before := len(all)
		for _, line := range m.stdout.Snapshot() {
			if c := (change{member: i}); json.Unmarshal([]byte(line), &c) == nil && c.At > 0 {
				all = append(all, c)
			}
		}
		if len(all) == before {
			return fmt.Errorf("member %d does not say what it owns", i+1)
		}
	}
	slices.SortStableFunc(all, func(a, b change) int { return cmp.Compare(a.At, b.At) })
	owned := make([][]int32, len(g.members))
	for _, c := range all {
		owned[c.member] = c.Partitions
		if both := slices.Sorted(slices.Values(slices.Concat(owned...))); len(slices.Compact(both)) < len(both) {
			return fmt.Errorf("at %s the members own %v", time.UnixMicro(c.At), owned)
		}
	}
	return nil
}

package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// Equal batches are not enough: consumers must also see the same log start offset through every node and, in a compacted
// partition, the same latest value of each key.

// checkLogStarts compares each node's effective log start: the higher of the committed one and the broker's. The state machines
// in fsms were read after the brokers, so they include every requested deletion.
func (r *run) checkLogStarts(fsms map[int32]state) {
	for k, p := range r.parts {
		var committed int64
		for _, st := range fsms {
			committed = max(committed, st[k].Start)
		}
		var starts []int64
		var texts []string
		for _, node := range slices.Sorted(maps.Keys(p.run.heads)) {
			start := max(p.run.heads[node].Start, committed)
			starts = append(starts, start)
			texts = append(texts, fmt.Sprintf("at %d on node %d", start, node))
		}
		if len(starts) > 0 && slices.Min(starts) != slices.Max(starts) {
			p.differ(slices.Min(starts), "a broker has deleted records that others serve: the log starts %s", strings.Join(texts, ", "))
		}
	}
}

// compareKeys has one node compare the latest value of each key with every other node. A failed comparison marks the other node
// as behind.
func (r *run) compareKeys(ctx context.Context, p *Partition) {
	read := r.replicaNodes(p)
	// The caller has checked that a node reports the partition as compacted.
	i := slices.IndexFunc(read, func(n target) bool { return slices.Contains(p.run.gaps.anywhere, n.id) })
	for _, other := range read {
		if other.id == read[i].id {
			continue
		}
		d, err := r.askKeys(ctx, p, read[i], other)
		if err != nil {
			p.run.lateWhy[other.id] = err.Error()
		} else if d != nil {
			p.differ(d.Offset(), "%s", d.Describe(fmt.Sprint("node ", read[i].id), fmt.Sprint("node ", other.id)))
		}
	}
}

// askKeys retries while a node does not serve the partition, as after a broker restart. All partitions share one retry budget of
// Config.Wait.
func (r *run) askKeys(ctx context.Context, p *Partition, n, other target) (*repair.KeyDifference, error) {
	for {
		d, err := r.client.CompareKeys(ctx, n.addr, p.TopicID, p.Partition, other.id)
		if err == nil || !r.mayWaitForKeys() || !watch.Pause(ctx, pollInterval) {
			return d, err
		}
	}
}

// mayWaitForKeys takes one pause from the budget. Pauses that overlap count once.
func (r *run) mayWaitForKeys() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.waitedForKeys >= r.cfg.Wait {
		return false
	}
	r.waitedForKeys += min(time.Since(r.lastKeysPause), pollInterval)
	r.lastKeysPause = time.Now()
	return true
}

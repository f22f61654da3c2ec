package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// Equal batches are not enough. A consumer must also find the same log start through every node, and
// in a compacted partition the same last value of each key.

// checkLogStarts compares where consumers' logs start: at the committed offset, or at the broker's if that is
// higher. fsms were read after the brokers, so they have every deletion that was requested.
func (r *run) checkLogStarts(fsms map[int32]state) {
	for k, p := range r.parts {
		var committed int64
		for _, st := range fsms {
			committed = max(committed, st[k].Start)
		}
		var starts []int64
		var texts []string
		for _, node := range slices.Sorted(maps.Keys(p.run.starts)) {
			start := max(p.run.starts[node], committed)
			starts, texts = append(starts, start), append(texts, fmt.Sprintf("at %d on node %d", start, node))
		}
		if len(starts) > 0 && slices.Min(starts) != slices.Max(starts) {
			p.differ(slices.Min(starts), "a broker has deleted records that others serve: the log starts %s", strings.Join(texts, ", "))
		}
	}
}

// compareKeys has one node compare its keys with those of each other node. If that fails,
// a node does not serve the partition now.
func (r *run) compareKeys(ctx context.Context, p *Partition) {
	read := r.replicaNodes(p)
	i := slices.IndexFunc(read, func(n target) bool { return p.run.comparesKeys[n.id] })
	if i < 0 {
		p.run.problem("the last values of its keys were not compared: that needs one node of this release")
		return
	}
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

// askKeys asks again while a node does not serve the partition, as after a restart of its broker. All
// partitions together wait as long as for a node that is behind.
func (r *run) askKeys(ctx context.Context, p *Partition, n, other target) (*repair.KeyDifference, error) {
	for {
		d, err := r.client.CompareKeys(ctx, n.addr, p.TopicID, p.Partition, other.id)
		if err == nil || r.waitedForKeys >= r.cfg.Wait || !watch.Pause(ctx, askAgain) {
			return d, err
		}
		r.waitedForKeys += askAgain
	}
}

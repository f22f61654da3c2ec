package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"lockstep/fsm"
	"lockstep/internal/apply"
	"lockstep/internal/monitor"
	"lockstep/internal/repair"
	"lockstep/internal/watch"
	"lockstep/transport"
)

// othersComplete returns nil when, for each partition that this node holds, a majority of its
// group's other voters has verified its copy up to the present log end offset. With force one
// node is enough, and also if the whole replica is outdated.
func (c *rebuilder) othersComplete(ctx context.Context, d apply.Damage, force bool) error {
	held, err := c.heldPartitions(d.Topic)
	if err != nil {
		return err
	}
	failed := c.askProofs(ctx, d.Topic, held)
	var pending error
	for _, p := range held {
		if len(p.others) == 0 {
			c.waitForOperator(d, errOnlyCopy.Error())
			return errOnlyCopy
		}
		need := len(p.others)/2 + 1
		if force || allOutdated(d, held) {
			need = 1
		}
		var reasons []error
		wrong := 0
		for _, id := range p.others {
			if why := failed[id]; why != nil {
				reasons = append(reasons, fmt.Errorf("node %d: %w", id, why))
				if errors.Is(why, errIncomplete) {
					wrong++
				}
			}
		}
		if len(p.others)-len(reasons) < need {
			pending = errors.Join(reasons...)
		}
		if len(p.others)-wrong < need {
			c.waitForOperator(d, pending.Error())
			return pending
		}
	}
	if pending != nil {
		c.rebuilds.set(d.Topic, d.Name, monitor.StageVerifying, pending.Error())
	}
	return pending
}

// allOutdated reports whether every held partition ends in a gap that no copy passes. Such a replica
// can never count again, and two of them would wait for each other for ever.
func allOutdated(d apply.Damage, held []heldPartition) bool {
	return !slices.ContainsFunc(held, func(h heldPartition) bool {
		return !slices.ContainsFunc(d.Partitions, func(p apply.PartitionStatus) bool {
			return p.Partition == h.number && repair.CauseOf(p.Reason) == repair.CauseOutdated
		})
	})
}

// askProofs asks each node about the partitions that it shares with this one. It returns, by node,
// why its copy does not count, or nil.
func (c *rebuilder) askProofs(ctx context.Context, topic uint64, held []heldPartition) map[int32]error {
	shared := make(map[int32][]heldPartition)
	for _, p := range held {
		for _, id := range p.others {
			shared[id] = append(shared[id], p)
		}
	}
	return watch.Gather(slices.Collect(maps.Keys(shared)), func(id int32) error { return c.askProof(ctx, id, topic, shared[id]) })
}

// errOnlyCopy is returned when no other node has a copy.
var errOnlyCopy = errors.New("no other node votes in its Raft group: this is the only copy")

// errIncomplete is returned when a node's copy is incomplete and will stay so for long.
var errIncomplete = errors.New("its replica is not complete")

// askProof asks a node until its copy is verified up to the given log ends, or until it reports
// a reason that stays.
func (c *rebuilder) askProof(ctx context.Context, id int32, topic uint64, partitions []heldPartition) error {
	for try := 0; ; try++ {
		raw, err := c.node.Call(ctx, id, transport.MethodVerified, strconv.AppendUint(nil, topic, 10))
		if err != nil {
			return err
		}
		var proofs []repair.PartitionProof
		if err := json.Unmarshal(raw, &proofs); err != nil {
			return err
		}
		why, final := checkProofs(proofs, partitions)
		if why == nil || final || try == 20 {
			return why
		}
		if !watch.Pause(ctx, 100*time.Millisecond) { // it has not applied as much as this node yet
			return context.Cause(ctx)
		}
	}
}

// checkProofs compares what a node has verified with the committed log ends. If final is true,
// asking again soon would not help.
func checkProofs(proofs []repair.PartitionProof, partitions []heldPartition) (why error, final bool) {
	by := make(map[int32]repair.PartitionProof)
	for _, p := range proofs {
		by[p.Partition] = p
	}
	for _, want := range partitions {
		n := want.number
		p, ok := by[n]
		switch {
		case !ok:
			why = fmt.Errorf("partition %d: it does not have it yet", n)
		case !p.Ready:
			return fmt.Errorf("partition %d: %w: %s", n, errIncomplete, p.Reason), true
		case p.Verified < want.end:
			why = fmt.Errorf("partition %d: verified up to offset %d of %d", n, p.Verified, want.end)
		}
	}
	return why, false
}

// heldPartition is a partition whose group this node holds.
type heldPartition struct {
	number int32
	end    int64   // its log end offset in this node's state machine
	others []int32 // the other voters of its group
}

// heldPartitions returns what this node holds of a topic. It reads the catalog, because the view
// may not have the topic yet.
func (c *rebuilder) heldPartitions(topic uint64) ([]heldPartition, error) {
	var groups []uint32
	c.node.Catalog().Read(func(g *fsm.Group) {
		if t := g.Catalog.Topics[topic]; t != nil && t.State != fsm.TopicDeleting {
			groups = t.Groups[:t.Opened]
		}
	})
	var held []heldPartition
	for n, group := range groups {
		g := c.node.Group(group)
		if g == nil {
			return nil, fmt.Errorf("there is no Raft group %d", group)
		}
		if c.view.Away(g) {
			continue
		}
		h := heldPartition{number: int32(n), others: monitor.Without(g.Voters(), c.cfg.Self)}
		g.Read(func(s *fsm.Group) {
			if p := s.Partitions[fsm.TP{Topic: topic, Partition: h.number}]; p != nil {
				h.end = p.NextOffset
			}
		})
		held = append(held, h)
	}
	if len(held) == 0 {
		return nil, errors.New("the catalog has no partition of the topic on this node")
	}
	return held, nil
}

// handleVerified answers transport.MethodVerified.
func (c *rebuilder) handleVerified(ctx context.Context, _ transport.Hello, payload []byte) ([]byte, error) {
	var topic uint64
	if err := json.Unmarshal(payload, &topic); err != nil {
		return nil, fmt.Errorf("read a request for a proof: %w", err)
	}
	return json.Marshal(c.applier.Verified(ctx, topic))
}

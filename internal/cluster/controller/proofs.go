package controller

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// othersComplete returns nil once enough peers have verified their replicas of a topic up to the current log end offsets, so
// that the local replica may be deleted. tally defines "enough". A proof is a peer's verification result.
func (c *rebuilder) othersComplete(ctx context.Context, d apply.Damage, force bool) error {
	local, err := c.localPartitions(d.Topic)
	if err != nil {
		return err
	}
	t := newTally(local, d, c.applier.Dispensable(ctx, d.Topic), force)
	c.askProofs(ctx, d.Topic, t)
	why, stuck := t.result()
	if stuck {
		c.waitForOperator(d, why.Error())
	} else if why != nil {
		c.rebuilds.set(d.Topic, d.Name, monitor.StageVerifying, why.Error())
	}
	return why
}

// askProofs asks all peers in parallel how far they have verified the shared partitions. It cancels the remaining calls once
// enough have responded, because a node whose broker is down never responds.
func (c *rebuilder) askProofs(ctx context.Context, topic uint64, t *tally) {
	shared := make(map[int32][]localPartition)
	for _, p := range t.local {
		for _, id := range p.others {
			shared[id] = append(shared[id], p)
		}
	}
	ctx, enough := context.WithCancel(ctx)
	defer enough()
	var mu sync.Mutex // guards t
	var wg sync.WaitGroup
	for id, partitions := range shared {
		wg.Go(func() {
			copies := c.askProof(ctx, id, topic, partitions)
			mu.Lock()
			defer mu.Unlock()
			t.copies[id] = copies
			if why, _ := t.result(); why == nil {
				enough()
			}
		})
	}
	wg.Wait()
}

// askProof polls a peer, with bounded retries, until each of its replicas is verified up to the log end or has failed.
func (c *rebuilder) askProof(ctx context.Context, id int32, topic uint64, partitions []localPartition) map[int32]peerCopy {
	copies := make(map[int32]peerCopy)
	for try := 0; ; try++ {
		proofs, err := c.callProofs(ctx, id, topic)
		behind := false
		for _, p := range partitions {
			if err != nil {
				copies[p.number] = peerCopy{why: err}
			} else {
				copies[p.number] = judgeProof(proofs, p)
				behind = behind || copies[p.number].is == copyUnknown // the peer lags behind this node
			}
		}
		if !behind || try == 20 || !watch.Pause(ctx, 100*time.Millisecond) {
			return copies
		}
	}
}

// callProofs returns what a node has verified of a topic, by partition.
func (c *rebuilder) callProofs(ctx context.Context, id int32, topic uint64) (map[int32]repair.PartitionProof, error) {
	proofs, err := peercall.Ask[[]repair.PartitionProof](ctx, c.node, id, transport.MethodVerified, topic)
	if err != nil {
		return nil, err
	}
	return proofsByPartition(proofs), nil
}

func proofsByPartition(proofs []repair.PartitionProof) map[int32]repair.PartitionProof {
	by := make(map[int32]repair.PartitionProof)
	for _, p := range proofs {
		by[p.Partition] = p
	}
	return by
}

// judgeProof classifies a peer's replica: verified up to the committed log end, not yet verified, catching up
// (filling), quarantined but only outdated or empty (dispensable), or wrong.
func judgeProof(proofs map[int32]repair.PartitionProof, want localPartition) peerCopy {
	p, has := proofs[want.number]
	switch {
	case !has:
		return peerCopy{why: fmt.Errorf("partition %d: it does not have it yet", want.number)}
	case p.Ready && p.Verified < want.end:
		return peerCopy{why: fmt.Errorf("partition %d: verified up to offset %d of %d", want.number, p.Verified, want.end)}
	case p.Ready:
		return peerCopy{is: copyVerified, start: p.Start}
	}
	out := peerCopy{is: copyWrong, why: fmt.Errorf("partition %d: its replica is not complete: %s", want.number, p.Reason)}
	if p.Dispensable {
		out.is = copyDispensable
	} else if p.Filling {
		out.is = copyFilling
	}
	return out
}

// localPartition is a partition whose group this node holds.
type localPartition struct {
	number int32
	start  int64   // its committed log start
	end    int64   // its log end offset in this node's state machine
	others []int32 // the other voters of its group that have a broker
}

var errNotHeld = errors.New("the catalog has no partition of the topic on this node")

// localPartitions returns a topic's partitions on this node. It reads the catalog, because the published metadata may not have
// the topic yet.
func (c *rebuilder) localPartitions(topic uint64) ([]localPartition, error) {
	var groups []uint32
	c.node.Catalog().Read(func(g *fsm.Group) {
		if t := g.Catalog.Topics[topic]; t != nil && t.State != fsm.TopicDeleting {
			groups = t.Groups[:t.Opened]
		}
	})
	var local []localPartition
	for n, group := range groups {
		g := c.node.Group(group)
		if g == nil {
			return nil, fmt.Errorf("there is no Raft group %d", group)
		}
		if c.view.Away(g) {
			continue
		}
		h := localPartition{number: int32(n), others: raftnode.Without(c.node.WithBroker(g.Voters()), c.cfg.Self)}
		g.Read(func(s *fsm.Group) {
			if p := s.Partitions[fsm.TP{Topic: topic, Partition: h.number}]; p != nil {
				h.start, h.end = p.LogStart, p.NextOffset
			}
		})
		local = append(local, h)
	}
	if len(local) == 0 {
		return nil, errNotHeld
	}
	return local, nil
}

// handleVerified serves transport.MethodVerified.
func (c *rebuilder) handleVerified(ctx context.Context, topic uint64) ([]repair.PartitionProof, error) {
	return c.applier.Verified(ctx, topic), nil
}

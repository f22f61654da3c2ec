package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/advice"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// staleAfter is the age at which a peer's response is too old to justify a deletion, and must be requested again.
const staleAfter = 5 * time.Second

// awaitPeersVerified returns nil once enough peers have verified their replicas of a topic up to the current log end offsets, so
// that the local replica may be deleted. tally defines "enough". A proof is a peer's verification result.
func (r *rebuilder) awaitPeersVerified(ctx context.Context, d apply.Damage, force bool, since time.Time) error {
	local, err := r.localPartitions(d.Topic)
	if err != nil {
		return err
	}

	ask := func() (why error, stuck bool) {
		t := newTally(local, d, r.applier.Dispensable(ctx, d.Topic), force)
		r.requestVerifications(ctx, d, t, since)
		return t.result()
	}

	// One peer may have finished hours before another, and lost its replica since. Asking again is cheap, because verified offsets
	// are not read again.
	began := time.Now()
	why, stuck := ask()
	if why == nil && time.Since(began) > staleAfter {
		why, stuck = ask()
	}

	if stuck {
		r.waitForOperator(d, why.Error())
	} else if why != nil {
		r.rebuilds.set(d.Topic, d.Name, announce.StageVerifying, why.Error())
	}
	return why
}

// requestVerifications asks all peers in parallel how far they have verified the shared partitions. It cancels the remaining
// calls once enough have responded, because a node whose broker is down never finishes.
func (r *rebuilder) requestVerifications(ctx context.Context, d apply.Damage, t *tally, since time.Time) {
	ctx, enough := context.WithCancel(ctx)
	defer enough()

	var mu sync.Mutex // guards t and progress
	progress := make(map[int32]string)
	var wg sync.WaitGroup
	for id, partitions := range byPeer(t.local) {
		v := r.verificationBy(id, since)
		v.show = func(p *repair.VerifyProgress) {
			mu.Lock()
			defer mu.Unlock()

			progress[id] = fmt.Sprintf("node %d: %s", id, p)
			r.rebuilds.showProgress(d.Topic, strings.Join(slices.Sorted(maps.Values(progress)), "; "))
		}

		wg.Go(func() {
			copies := make(map[int32]peerCopy)
			for tp, got := range v.run(ctx, partitions) {
				copies[tp.Partition] = got
			}

			mu.Lock()
			defer mu.Unlock()

			delete(progress, id)
			t.copies[id] = copies
			if why, _ := t.result(); why == nil {
				enough()
			}
		})
	}
	wg.Wait()
	r.rebuilds.showProgress(d.Topic, "")
}

// byPeer returns the partitions that each peer shares with this node.
func byPeer(local []localPartition) map[int32][]localPartition {
	shared := make(map[int32][]localPartition)
	for _, p := range local {
		for _, id := range p.others {
			shared[id] = append(shared[id], p)
		}
	}
	return shared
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
	p.Reason, _ = advice.Split(p.Reason) // the peer's next step is not this node's
	switch {
	case !has:
		return peerCopy{why: fmt.Errorf("partition %d: the node does not have this partition yet", want.number)}
	case p.Pending:
		return peerCopy{why: fmt.Errorf("partition %d: not scrubbed: %s", want.number, p.Reason)}
	case p.Ready && p.Verified < want.end:
		return peerCopy{why: fmt.Errorf("partition %d: scrubbed up to offset %d of %d", want.number, p.Verified, want.end)}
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
	topic  uint64
	number int32
	start  int64   // its committed log start
	end    int64   // its log end offset in this node's state machine
	others []int32 // the other voters of its group that have a broker
}

func (p localPartition) tp() fsm.TP { return fsm.TP{Topic: p.topic, Partition: p.number} }

var errNotHeld = errors.New("the catalog has no partition of the topic on this node")

// localPartitions returns a topic's partitions on this node. It reads the catalog, because the published metadata may not have
// the topic yet.
func (r *rebuilder) localPartitions(topic uint64) ([]localPartition, error) {
	var groups []uint32
	r.node.Catalog().Read(func(g *fsm.Group) {
		if t := g.Catalog.Topics[topic]; t != nil && t.State != fsm.TopicDeleting {
			groups = t.Groups[:t.Opened]
		}
	})
	var local []localPartition
	for n, group := range groups {
		g := r.node.Group(group)
		if g == nil {
			return nil, fmt.Errorf("there is no Raft group %d", group)
		}
		if r.view.Away(g) {
			continue
		}
		h := localPartition{topic: topic, number: int32(n), others: raftnode.Without(r.node.WithBroker(g.Voters()), r.cfg.Self)}
		h.start, h.end, _ = monitor.CommittedOffsets(g, h.tp())
		local = append(local, h)
	}
	if len(local) == 0 {
		return nil, errNotHeld
	}
	return local, nil
}

var verifyCall = peercall.NewMethod[repair.VerifyRequest, repair.VerifyResponse](transport.MethodVerify, "a request to verify replicas")

// handleVerify serves verifyCall.
func (r *rebuilder) handleVerify(ctx context.Context, req repair.VerifyRequest) (repair.VerifyResponse, error) {
	return r.applier.Verify(ctx, req), nil
}

package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A refusal is a broker's rejection of a committed batch; it blocks the partition. If another broker has the batch, the problem
// lies with the rejecting broker, and its replica is quarantined. If no broker has stored the batch, and it is not certain,
// nothing from that offset on was acknowledged, and the group's leader truncates the partition. A certain batch stays, and blocks
// the partition until a broker takes it. No truncation happens while a member does not respond. A witness is not asked, because it
// has no broker.

const (
	refusalsEvery      = 500 * time.Millisecond
	batchStatusTimeout = 2 * time.Second

	// peerRefusalTTL is how long a leader keeps a refusal that a peer reported. The peer repeats it every round.
	peerRefusalTTL = 5 * time.Second

	// retryGrace is long enough for a lane to offer its broker a refused batch again.
	retryGrace = 10 * time.Second
	// repairGrace is long enough for an operator to repair and restart the other brokers.
	repairGrace = 30 * time.Minute
)

// batchQuery asks a node whether its broker has a batch. Vote requests a truncation vote: a promise not to append the batch
// until the leader has decided. Release cancels that promise. Refusal is set if the sender's broker rejects the batch, which
// informs a leader whose own broker has not received it yet.
type batchQuery struct {
	apply.Batch
	Vote    bool           `json:"pledge,omitempty"`
	Release bool           `json:"release,omitempty"`
	Refusal *apply.Refusal `json:"refusal,omitempty"`
}

// refusalResolver decides about batches that brokers refuse.
type refusalResolver struct {
	links
	refusals refusals
	kept     map[apply.Batch]keptBatch // the certain batches that this node's broker refuses; owned by refusalLoop
}

// keptBatch is what the other brokers have done with a certain batch.
type keptBatch struct {
	refusedByAll bool      // at some time
	heldSince    time.Time // zero until another broker has it
}

// refusals holds at most one rejected batch per partition, because a broker is sent nothing after such a batch.
type refusals struct {
	mu          sync.Mutex // guards the fields below
	byPeers     map[fsm.TP]peerRefusal
	truncations map[fsm.TP]apply.Batch // proposed truncations whose outcome is unknown
}

type peerRefusal struct {
	apply.Refusal
	at time.Time
}

// refusalLoop resolves the refusals of this node's broker, and those that other nodes reported.
func (rr *refusalResolver) refusalLoop(ctx context.Context) {
	for range watch.Each(ctx, time.Tick(refusalsEvery)) {
		own := rr.applier.Refusals()
		rr.trackKept(own)
		for _, r := range own {
			rr.resolveRefusal(ctx, r, batchQuery{Batch: r.Batch(), Refusal: &r})
		}
		for _, r := range rr.refusals.peerRefusals(own) {
			rr.resolveRefusal(ctx, r, batchQuery{Batch: r.Batch()}) // without Refusal: only the node whose broker refuses the batch reports it
		}
	}
}

// trackKept forgets the batches that the broker no longer refuses, and adds the new ones.
func (rr *refusalResolver) trackKept(own []apply.Refusal) {
	before := rr.kept
	rr.kept = make(map[apply.Batch]keptBatch)
	for _, r := range own {
		if r.Certain {
			rr.kept[r.Batch()] = before[r.Batch()]
		}
	}
}

// awaitsRetry notes the other brokers' responses about a batch, and reports whether the local broker must get more attempts although
// another has it. An operator repairs brokers that all refuse a certain batch one after the other, and each lane retries at its own
// time. Beside a witness, two nodes could otherwise quarantine different partitions of a topic, and block each other's rebuilds.
func (rr *refusalResolver) awaitsRetry(b apply.Batch, said batchResponses) bool {
	k, isKept := rr.kept[b]
	if !isKept {
		return false
	}

	isHeld := said.holder != 0
	k.refusedByAll = k.refusedByAll || said.allowTruncation
	if isHeld && (k.heldSince.IsZero() || !rr.cfg.Broker().Up) { // a broker that restarts has had no attempt yet
		k.heldSince = time.Now()
	}
	rr.kept[b] = k
	waited := time.Since(k.heldSince)
	return isHeld && (waited < retryGrace || k.refusedByAll && waited < repairGrace)
}

// notePeerRefusal stores a refusal that another node reported.
func (rs *refusals) notePeerRefusal(r apply.Refusal) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.byPeers[r.TP] = peerRefusal{r, time.Now()}
}

// peerRefusals returns the refusals that other nodes reported recently, except for partitions
// where this node's own broker refuses a batch.
func (rs *refusals) peerRefusals(own []apply.Refusal) (out []apply.Refusal) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for tp, h := range rs.byPeers {
		switch {
		case time.Since(h.at) > peerRefusalTTL:
			delete(rs.byPeers, tp)
		case !slices.ContainsFunc(own, func(r apply.Refusal) bool { return r.TP == tp }):
			out = append(out, h.Refusal)
		}
	}
	return out
}

// noteTruncation records a proposed truncation that may still commit.
func (rs *refusals) noteTruncation(b apply.Batch) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.truncations[b.TP] = b
}

// truncationResolved records that the proposal has committed or definitely failed.
func (rs *refusals) truncationResolved(b apply.Batch) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.truncations[b.TP] == b {
		delete(rs.truncations, b.TP)
	}
}

// truncationPending reports whether a truncation at the batch may still commit.
func (rs *refusals) truncationPending(b apply.Batch) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.truncations[b.TP] == b
}

func (rr *refusalResolver) resolveRefusal(ctx context.Context, r apply.Refusal, q batchQuery) {
	said := rr.askMembers(ctx, q)
	switch holder := said.holder; {
	case rr.awaitsRetry(q.Batch, said):
		return
	case holder != 0 && r.Certain && said.refusing > said.holding:
		// An operator is removing the cause from one broker after the other. Most replicas must not be quarantined meanwhile.
		return
	case holder != 0 && r.Unexplained():
		// UNKNOWN_SERVER_ERROR: the broker may be failing as a whole, and other brokers too. Keep the replica and
		// retry.
		return
	case holder != 0:
		rr.applier.QuarantineRefused(r.Batch(), fmt.Sprintf("offset %d: %s, and the broker of node %d holds it", r.Offset, r.String(), holder))
		return
	case !said.allowTruncation, r.Certain:
		return
	}
	g := rr.node.Group(r.Group)
	if g == nil || g.Leading.Get() == nil {
		return // the leader resolves it
	}
	q.Vote = true
	if !rr.askMembers(ctx, q).allowTruncation {
		// An earlier proposal may still be committed. It relies on the truncation votes.
		if !rr.refusals.truncationPending(q.Batch) {
			q.Vote = false
			q.Release = true
			rr.askMembers(ctx, q)
		}
		return
	}
	if err := rr.proposeTruncation(ctx, g, &r); err != nil {
		rr.log.Warn("cannot truncate the log yet at a batch that every broker refuses", "topic", r.Topic, "partition", r.TP.Partition, "offset", r.Offset, "error", err)
		return
	}
	rr.log.Warn("every broker refuses a committed batch: truncated the partition's log there",
		"topic", r.Topic, "partition", r.TP.Partition, "group", r.Group, "offset", r.Offset, "code", r.Code, "message", r.Message)
}

// proposeTruncation proposes to this node's own Raft only. Truncation votes expire, and a forwarded proposal
// could arrive too late.
func (rr *refusalResolver) proposeTruncation(ctx context.Context, g *raftnode.Group, r *apply.Refusal) error {
	ctx, cancel := rr.withTimeout(ctx, submitTimeout)
	defer cancel()
	rr.refusals.noteTruncation(r.Batch())
	cut := fsm.Control(fsm.KindTruncate, fsm.Truncate{TP: r.TP, Index: r.Index, Offset: r.Offset, Hash: r.Hash, Sequence: r.Sequence})
	truncated := proposer.NewFuture()
	g.Propose(cut, func(res fsm.Result, err error) {
		if err == nil && res.Verdict == fsm.Rejected {
			err = &proxy.KafkaError{Code: res.Code, Message: res.Message}
		}
		if !errors.Is(err, proposer.ErrUnknownOutcome) {
			rr.refusals.truncationResolved(r.Batch())
		}
		truncated.Complete(res, err)
	})
	_, err := truncated.Wait(ctx)
	return err
}

// allowsTruncation says whether a node's response allows the truncation.
func allowsTruncation(response string) bool {
	return response == apply.BatchRefused || response == apply.BatchMissing
}

// batchResponses sums up what the members say about a batch.
type batchResponses struct {
	holder            int32 // another node whose broker has it, 0 if there is none
	holding, refusing int
	allowTruncation   bool // all of them do
}

// askMembers asks all members with a broker, this node included.
func (rr *refusalResolver) askMembers(ctx context.Context, q batchQuery) (said batchResponses) {
	ctx, cancel := context.WithTimeout(ctx, batchStatusTimeout)
	defer cancel()
	own := rr.batchStatus(rr.cfg.Self, q)
	responses, errs := peercall.AskAll(raftnode.Without(rr.node.WithBroker(rr.replicaNodes(q.TP)), rr.cfg.Self), func(id int32) (string, error) {
		return batchStatusCall.Ask(ctx, rr.node, id, q)
	})

	said.allowTruncation = allowsTruncation(own) && len(errs) == 0
	if own == apply.BatchRefused {
		said.refusing++
	}
	for id, response := range responses {
		said.allowTruncation = said.allowTruncation && allowsTruncation(response)
		switch response {
		case apply.BatchPresent:
			said.holder = id
			said.holding++
		case apply.BatchRefused:
			said.refusing++
		}
	}
	return said
}

func (rr *refusalResolver) batchStatus(asks int32, q batchQuery) string {
	if q.Release {
		rr.applier.ReleaseVote(q.TP, asks)
	}
	if !q.Vote {
		asks = 0
	}
	return rr.applier.BatchStatus(q.Batch, asks)
}

var batchStatusCall = peercall.NewMethod[batchQuery, string](transport.MethodBatchStatus, "a request for a batch's status")

// handleBatchStatus serves batchStatusCall.
func (rr *refusalResolver) handleBatchStatus(_ context.Context, from transport.Hello, q batchQuery) (string, error) {
	response := rr.batchStatus(from.NodeID, q)
	if r := q.Refusal; r != nil && r.Index != 0 && r.Batch() == q.Batch && response == apply.BatchMissing {
		rr.refusals.notePeerRefusal(*r)
	}
	return response, nil
}

// replicaNodes returns the voters and learners of a partition's group.
func (rr *refusalResolver) replicaNodes(tp fsm.TP) []int32 {
	g := rr.view.GroupOf(tp.Topic, tp.Partition)
	if g == nil {
		return rr.node.Peers()
	}
	servers := g.Servers()
	if servers == nil {
		return rr.node.Peers()
	}
	var ids []int32
	for _, s := range servers {
		ids = append(ids, s.Node)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

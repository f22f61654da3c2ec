package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/raftnode"
	"lockstep/internal/watch"
	"lockstep/proxy"
)

const (
	// commitBytes bounds how much is committed together, unless a single request is larger.
	commitBytes = 128 << 10
	// commitTimeout bounds the wait for a leader and for the outcome.
	commitTimeout = 5 * time.Second
)

// committer proposes the offset commits of all consumer groups to the catalog. It takes all
// waiting commits together and sends one batch after the other, so that two commits of a
// consumer group cannot overtake each other.
type committer struct {
	node *raftnode.Node
	log  hclog.Logger
	wake chan struct{} // capacity 1

	mu             sync.Mutex // guards the fields below
	queue          []*pendingCommit
	closed         bool
	proposalNumber int64                    // the last one used
	noted          map[string]*notedCommits // by consumer group
}

// pendingCommit is one commit in the queue. Without partitions it only marks a place there.
type pendingCommit struct {
	commit fsm.OffsetCommit
	size   int
	done   func(codes []int16)
}

func (c *pendingCommit) answer(code int16) {
	c.done(slices.Repeat([]int16{code}, len(c.commit.Offsets)))
}

// add queues a commit. If the node is closing, it answers it.
func (q *committer) add(c *pendingCommit) {
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		go c.answer(kerr.CoordinatorNotAvailable.Code)
		return
	}
	q.queue = append(q.queue, c)
	q.note(&c.commit)
	q.mu.Unlock()
	watch.Signal(q.wake)
}

// next removes the next batch from the queue.
func (q *committer) next() []*pendingCommit {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, size := 0, 0
	for n < len(q.queue) && (n == 0 || size+q.queue[n].size <= commitBytes) {
		size += q.queue[n].size
		n++
	}
	batch := q.queue[:n:n]
	q.queue = q.queue[n:]
	if len(q.queue) == 0 {
		q.queue = nil
	}
	return batch
}

// CommitOffsets implements proxy.ConsumerGroups.
func (c *Requests) CommitOffsets(commit proxy.OffsetCommit, done func(codes []int16)) {
	waiting := &pendingCommit{done: done, size: len(commit.Group) + 32, commit: fsm.OffsetCommit{
		Group: commit.Group, Slot: proxy.GroupSlot(commit.Group, fsm.CoordinatorSlots), Epoch: commit.Epoch,
		Member: commit.Member, RetentionMs: commit.RetentionMs}}
	for _, o := range commit.Offsets {
		waiting.commit.Offsets = append(waiting.commit.Offsets, fsm.OffsetToCommit{
			TP: fsm.TP{Topic: o.Topic, Partition: o.Partition}, Offset: o.Offset, Metadata: o.Metadata})
		waiting.size += len(o.Metadata) + 24
	}
	if waiting.size > c.cfg.MaxBatchBytes {
		go waiting.answer(kerr.InvalidCommitOffsetSize.Code)
		return
	}
	c.commits.add(waiting)
}

// run proposes commits until the context ends, then answers the remaining ones.
func (q *committer) run(ctx context.Context) {
	for {
		for batch := q.next(); len(batch) > 0; batch = q.next() {
			q.commit(ctx, batch)
		}
		select {
		case <-q.wake:
		case <-ctx.Done():
			q.mu.Lock()
			q.closed = true
			left := q.queue
			q.queue = nil
			q.mu.Unlock()
			for _, w := range left {
				w.answer(kerr.CoordinatorNotAvailable.Code)
			}
			return
		}
	}
}

// commit proposes a batch and answers it. If the outcome is unknown, the client gets
// COORDINATOR_NOT_AVAILABLE and commits again.
func (q *committer) commit(ctx context.Context, batch []*pendingCommit) {
	commits := make([]fsm.OffsetCommit, 0, len(batch))
	number := q.nextProposalNumber()
	for _, w := range batch {
		if len(w.commit.Offsets) > 0 {
			w.commit.ProposalNumber = number
			commits = append(commits, w.commit)
		}
	}
	var codes []int16
	var err error
	if len(commits) > 0 {
		ctx, cancel := context.WithTimeout(ctx, commitTimeout)
		defer cancel()
		var r fsm.Result
		r, err = q.node.Submit(ctx, fsm.CatalogGroup, fsm.CommitCommand(commits))
		if codes = r.Codes; err == nil && r.Verdict == fsm.Rejected {
			err = errors.New(r.Message)
		}
	}
	if err != nil {
		q.log.Debug("offsets were not committed", "commits", len(commits), "error", err)
	}
	for _, w := range batch {
		n := len(w.commit.Offsets)
		switch {
		case err != nil:
			w.answer(kerr.CoordinatorNotAvailable.Code)
		case len(codes) < n: // without codes all are committed
			w.answer(0)
		default:
			w.done(codes[:n:n])
			codes = codes[n:]
		}
	}
}

// nextProposalNumber returns a number above all that this node has used as coordinator. An
// earlier process may have used higher ones than this node's clock gives, so the catalog's last
// number counts, too.
func (q *committer) nextProposalNumber() int64 {
	last := q.lastProposalNumber()
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.numberAbove(last)
}

func (q *committer) lastProposalNumber() (last int64) {
	q.node.Catalog().Read(func(g *fsm.Group) { last = g.Catalog.LastProposalNumber() })
	return last
}

// numberAbove returns a proposal number above last and all earlier ones. The caller holds q.mu.
func (q *committer) numberAbove(last int64) int64 {
	if q.proposalNumber == 0 {
		q.proposalNumber = time.Now().UnixNano()
	}
	q.proposalNumber = max(q.proposalNumber, last) + 1
	return q.proposalNumber
}

// await waits until every commit in the queue is answered.
func (q *committer) await(ctx context.Context) error {
	through := make(chan struct{})
	q.add(&pendingCommit{done: func([]int16) { close(through) }})
	select {
	case <-through:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

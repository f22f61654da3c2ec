package transactions

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/txnids"
	"lockstep/internal/groups/coordinator"
	"lockstep/proxy"
)

// CatalogIndex implements proxy.Transactions. It reads the state machine, whose index is never behind a response that
// was sent.
func (c *Transactions) CatalogIndex() (index uint64) {
	c.read(func(g *fsm.Group, _ *txnids.Transactions) { index = g.Index })
	return index
}

// HasID implements proxy.Transactions.
func (c *Transactions) HasID(id string) (has bool) {
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) { has = ts.Named(id) != nil })
	return has
}

// Counts implements proxy.Transactions.
func (c *Transactions) Counts(id string, from proxy.Origin) (counts bool) {
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		t := ts.Named(id)
		counts = t == nil || t.Counts(from.Connection, from.Accepted)
	})
	return counts
}

// LacksOffsets implements proxy.Transactions.
func (c *Transactions) LacksOffsets(id string) (transaction uint64, lacks bool) {
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		if t := ts.Named(id); t != nil && t.LacksOffsets() {
			transaction = t.Current.Number
			lacks = true
		}
	})
	return transaction, lacks
}

func requester(p proxy.TransactionalProducer) txnids.Requester {
	return txnids.Requester{ID: p.ID, Producer: p.Producer, Epoch: p.Epoch,
		Connection: p.From.Connection, Accepted: p.From.Accepted}
}

// unavailable returns the error code if this node cannot act as the coordinator, else 0.
func (c *Transactions) unavailable() int16 {
	if c.node.Catalog().Leading.Get() == nil {
		return kerr.NotCoordinator.Code
	}
	return 0
}

// InitProducer implements proxy.Transactions.
func (c *Transactions) InitProducer(ctx context.Context, p proxy.TransactionalProducer, timeout time.Duration, done func(int64, int16, int16)) {
	if code := c.unavailable(); code != 0 {
		go done(-1, -1, code)
		return
	}
	unused, err := c.unusedProducer(ctx)
	if err != nil {
		go done(-1, -1, kerr.NotCoordinator.Code)
		return
	}
	init := txnids.InitProducer{Requester: requester(p), TimeoutMs: int32(min(timeout.Milliseconds(), math.MaxInt32)), Unused: unused, MaxIDs: c.view.RetentionSettings().TransactionalIDs}
	c.enqueue(p.ID, fsm.Binary(&init), func(r fsm.TransactionResult) {
		c.noteForgotten(r)
		giveProducer(r, done)
	})
}

func (c *Transactions) unusedProducer(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	return c.requests.ProducerID(ctx)
}

func giveProducer(r fsm.TransactionResult, done func(int64, int16, int16)) {
	if r.Code != 0 {
		r.ProducerEpoch = txnids.NoProducer
	}
	done(r.Producer, r.Epoch, r.Code)
}

// AddPartitions implements proxy.Transactions.
func (c *Transactions) AddPartitions(p proxy.TransactionalProducer, partitions []proxy.TopicPartition, done func(int16)) {
	add := txnids.AddToTransaction{Requester: requester(p), NowMs: time.Now().UnixMilli(), Partitions: asTPs(partitions)}
	c.add(&add, done)
}

func asTPs(partitions []proxy.TopicPartition) []fsm.TP {
	all := make([]fsm.TP, len(partitions))
	for i, tp := range partitions {
		all[i] = fsm.TP(tp)
	}
	return all
}

// AddConsumerGroup implements proxy.Transactions.
func (c *Transactions) AddConsumerGroup(p proxy.TransactionalProducer, group string, done func(int16)) {
	add := txnids.AddToTransaction{Requester: requester(p), NowMs: time.Now().UnixMilli(), Groups: []string{group}}
	c.add(&add, done)
}

// add makes a producer retry while the catalog is full. Transactions that complete make room.
func (c *Transactions) add(a *txnids.AddToTransaction, done func(int16)) {
	if groups := c.requests.GroupCoordinator(); groups != nil && groups.CatalogFull() {
		go done(kerr.CoordinatorLoadInProgress.Code)
		return
	}
	forBatch := a.Connection >= txnids.Implicit && len(a.Partitions) > 0
	c.enqueueRequest(a.ID, &request{cmd: fsm.Binary(a), holdsSlot: forBatch, done: func(r fsm.TransactionResult) { done(r.Code) }})
}

// EndTransaction implements proxy.Transactions. Like Kafka, it responds when the decision is committed: the outcome is
// certain then. The producer's next transaction waits for the markers.
func (c *Transactions) EndTransaction(p proxy.TransactionalProducer, commit bool, done func(int16)) {
	decide := txnids.DecideTransaction{Requester: requester(p), Commit: commit}
	c.decide(&decide, func(r fsm.TransactionResult) { done(r.Code) })
}

// EndAndRaise implements proxy.Transactions.
func (c *Transactions) EndAndRaise(ctx context.Context, p proxy.TransactionalProducer, commit bool, done func(int64, int16, int16)) {
	decide := txnids.DecideTransaction{Requester: requester(p), Commit: commit}
	code := c.unavailable() // check first: only the leader's catalog is sure to be current
	c.read(func(g *fsm.Group, _ *txnids.Transactions) { decide.Raises = g.Catalog.RaisesEpochs() })
	if code == 0 && decide.Raises && decide.Exhausted() {
		var err error
		if decide.Unused, err = c.unusedProducer(ctx); err != nil {
			code = kerr.NotCoordinator.Code
		}
	}
	if code != 0 {
		go done(-1, -1, code)
		return
	}
	c.decide(&decide, func(r fsm.TransactionResult) {
		if !decide.Raises {
			r.ProducerEpoch = txnids.NoProducer
		}
		giveProducer(r, done)
	})
}

// decide proposes a decision. In a cluster of one, a commit is acknowledged only when the broker has it, because nothing else would
// outlive data_dir. If the broker does not take it, the client's retry finds the transaction decided, and waits again.
func (c *Transactions) decide(d *txnids.DecideTransaction, done func(fsm.TransactionResult)) {
	c.enqueue(d.ID, fsm.Binary(d), func(r fsm.TransactionResult) {
		if r.Code != 0 || !d.Commit || c.cfg.StoreCommits == nil {
			done(r)
			return
		}
		go func() { // the proposer's goroutine must not wait
			if c.storeIfAlone() != nil {
				r.Code = kerr.CoordinatorNotAvailable.Code
			}
			done(r)
		}()
	})
}

func (c *Transactions) storeIfAlone() error {
	if len(c.node.WithBroker(c.node.Catalog().Voters())) > 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, submitTimeout)
	defer cancel()
	return c.cfg.StoreCommits(ctx)
}

// StageOffsets implements proxy.Transactions.
func (c *Transactions) StageOffsets(p proxy.TransactionalProducer, req *kmsg.TxnOffsetCommitRequest, offsets []proxy.OffsetToCommit, done func(int16, []int16)) {
	groups := c.requests.GroupCoordinator()
	code := c.unavailable()
	if groups == nil {
		code = kerr.NotCoordinator.Code
	}
	if code != 0 {
		go done(code, nil)
		return
	}
	stage := txnids.StageOffsets{Requester: requester(p), Group: req.Group, Offsets: make([]consumers.OffsetToCommit, len(offsets))}
	for i, o := range offsets {
		stage.Offsets[i] = consumers.OffsetToCommit{TP: fsm.TP(o.Partition), Offset: o.Offset, Metadata: o.Metadata, LeaderEpoch: consumers.LeaderEpochOf(o.LeaderEpoch)}
	}
	by := coordinator.Committer{Generation: -1}
	if req.Version >= 3 {
		by = coordinator.Committer{MemberID: req.MemberID, Instance: req.InstanceID, Generation: req.Generation}
	}
	add := txnids.AddToTransaction{Requester: stage.Requester, Groups: []string{stage.Group}}
	add.Connection = c.connectionToAdd(p.ID, req.Version >= 5)
	if add.Connection == 0 {
		groups.StageTxnOffsets(by, stage, done)
		return
	}
	c.addOnBehalf(add, func(again int16) {
		if again != 0 {
			done(again, nil)
			return
		}
		groups.StageTxnOffsets(by, stage, done)
	})
}

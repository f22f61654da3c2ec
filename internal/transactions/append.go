package transactions

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/raft/raftnode"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/transport"
)

// A partition's leader verifies a batch's transaction before it proposes the batch. A stale positive result is safe: the
// partition rejects an ended transaction's number, and the producer's next transaction begins only after that. A negative result
// must be current, because it makes clients abort or stop.

// verifyRequest asks the coordinator for the transaction of a batch. It is a peer message.
type verifyRequest struct {
	ID       []byte `json:"id"`
	Producer int64  `json:"producer"`
	Epoch    int16  `json:"epoch"`
	TP       fsm.TP `json:"tp"`
	Current  bool   `json:"current,omitempty"` // a positive result needs a quorum check too
}

// verifyResponse names all partitions of the transaction, so that one request serves them all.
type verifyResponse struct {
	Code        int16               `json:"code,omitempty"`
	Transaction partlog.Transaction `json:"transaction,omitzero"`
	Partitions  []fsm.TP            `json:"partitions,omitempty"` // sorted
	// Once forbids caching the result: see verifyUnasked.
	Once bool `json:"once,omitempty"`
}

// verified caches the coordinator's last positive result for each transactional id, because this node's catalog may lag until the
// next entry or raft.commit_timeout. The zero value is ready.
type verified struct {
	mu   sync.Mutex
	byID map[string]verifiedID
}

type verifiedID struct {
	txnids.ProducerEpoch
	verifyResponse
}

func (v *verified) get(id string, p txnids.ProducerEpoch, tp fsm.TP) (partlog.Transaction, bool) {
	v.mu.Lock()
	known := v.byID[id]
	v.mu.Unlock()
	_, added := slices.BinarySearchFunc(known.Partitions, tp, fsm.TP.Compare)
	return known.Transaction, added && known.ProducerEpoch == p
}

func (v *verified) put(id string, p txnids.ProducerEpoch, a verifyResponse) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.byID == nil {
		v.byID = make(map[string]verifiedID)
	}
	v.byID[id] = verifiedID{p, a}
}

func (v *verified) clear() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.byID = nil
}

// AppendInTransaction implements proxy.Transactions.
func (c *Transactions) AppendInTransaction(ctx context.Context, id string, topic *proxy.Topic, partition int32, batch kafkawire.Part, deadline time.Time, done func(proxy.AppendResult)) {
	tp := fsm.TP{Topic: topic.ID, Partition: partition}
	g := c.view.GroupOf(tp.Topic, tp.Partition)
	client := batch.Batch.Sender()
	from, sequence := sender{txnids.ProducerEpoch{Producer: client.ID, Epoch: client.Epoch}, tp}, client.Sequence
	var t partlog.Transaction
	var code int16
	switch {
	case g == nil:
		code = kerr.UnknownTopicOrPartition.Code
	case g.Leading.Get() == nil:
		code = kerr.NotLeaderForPartition.Code
	default:
		t, code = c.find(ctx, g, id, from.ProducerEpoch, tp, deadline)
	}
	message := refusals[code]
	if code == kerr.NotEnoughReplicas.Code {
		c.putOff.note(from, sequence)
	}
	if code == 0 && c.putOff.overtakes(from, sequence, func() bool { return knows(g, from) }) {
		code, message = kerr.NotEnoughReplicas.Code, "an earlier batch of the producer must be sent again first"
	}
	if code != 0 {
		go done(proxy.AppendResult{Code: code, Message: message, BaseOffset: -1, LogStartOffset: -1})
		return
	}

	d, size := c.delayFor(g.ID, id, tp, deadline), int64(len(batch.Batch))
	c.requests.AppendIn(t, topic, partition, batch, deadline, func(r proxy.AppendResult) {
		if r.Code == 0 {
			c.throttled.after(d, size, func() { done(r) })
			return
		}

		// Only the coordinator can say whether the producer is fenced, or in its next transaction.
		if r.Code == kerr.InvalidTxnState.Code && hasEnded(g, tp, t) {
			r.Code, r.Message = kerr.NotEnoughReplicas.Code, "the transaction ended while the batch was under way"
		}
		if r.Code == kerr.NotEnoughReplicas.Code {
			c.putOff.note(from, sequence)
		}
		done(r)
	})
}

func knows(g *raftnode.Group, s sender) (known bool) {
	g.Read(func(state *fsm.Group) {
		known = state.Partitions[s.tp] != nil && state.Partitions[s.tp].KnowsProducer(s.Producer)
	})
	return known
}

var refusals = map[int16]string{
	kerr.InvalidProducerEpoch.Code:     "the transaction has timed out, or another producer has this transactional id now",
	kerr.InvalidProducerIDMapping.Code: "the transactional id is unknown, or has another producer id",
	kerr.InvalidTxnState.Code:          "the producer has no open transaction with this partition",
	kerr.NotEnoughReplicas.Code:        "the transaction coordinator could not be asked about the batch",
}

func hasEnded(g *raftnode.Group, tp fsm.TP, t partlog.Transaction) (ended bool) {
	g.Read(func(s *fsm.Group) { ended = s.Partitions[tp] != nil && s.Partitions[tp].HasEnded(t) })
	return ended
}

// find returns the producer's open transaction that includes tp, or the error code for its batch.
func (c *Transactions) find(ctx context.Context, g *raftnode.Group, id string, p txnids.ProducerEpoch, tp fsm.TP, deadline time.Time) (partlog.Transaction, int16) {
	if t, ok := c.verified.get(id, p, tp); ok && !hasEnded(g, tp, t) {
		return t, 0
	}
	if a := c.lookUp(id, p, tp); a.Code == 0 && !a.Once && !hasEnded(g, tp, a.Transaction) {
		return a.Transaction, 0
	}
	ctx, cancel := context.WithTimeout(ctx, min(time.Until(deadline), submitTimeout))
	defer cancel()
	for _, current := range []bool{false, true} {
		a, err := leaderCall[verifyRequest, verifyResponse]{group: c.node.Catalog(), method: transport.MethodVerifyTransaction, here: c.verifyHere,
			newRequest: func() verifyRequest { return verifyRequest{[]byte(id), p.Producer, p.Epoch, tp, current} }}.ask(ctx, c)
		switch {
		case err != nil:
			return partlog.Transaction{}, kerr.NotEnoughReplicas.Code
		case a.Code != 0:
			return partlog.Transaction{}, a.Code
		case !hasEnded(g, tp, a.Transaction):
			if !a.Once {
				c.verified.put(id, p, a)
			}
			return a.Transaction, 0
		case current: // the transaction ended after the coordinator responded
			return partlog.Transaction{}, kerr.NotEnoughReplicas.Code
		}
	}
	return partlog.Transaction{}, kerr.InvalidTxnState.Code
}

// lookUp reads this node's catalog.
func (c *Transactions) lookUp(id string, p txnids.ProducerEpoch, tp fsm.TP) (a verifyResponse) {
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		var t *txnids.TransactionalID
		if t, a.Code = ts.Verify(id, p, tp); t != nil {
			a.Transaction, a.Partitions = t.Current, t.Partitions
		}
		a.Once = addsNothing(ts, id)
	})
	return a
}

// verifyHere serves transport.MethodVerifyTransaction.
func (c *Transactions) verifyHere(ctx context.Context, q verifyRequest) (verifyResponse, error) {
	id, p := string(q.ID), txnids.ProducerEpoch{Producer: q.Producer, Epoch: q.Epoch}
	if a := c.lookUp(id, p, q.TP); a.Code == 0 && !q.Current && !a.Once {
		return a, nil
	}
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return verifyResponse{}, err
	}
	a := c.lookUp(id, p, q.TP)
	replaces := false
	c.read(func(g *fsm.Group, ts *txnids.Transactions) { replaces = g.Catalog.ReplacesIn(ts.Named(id), q.TP) })
	if a.Code != 0 && (a.Once || replaces) {
		return c.verifyUnasked(ctx, id, p, q.TP)
	}
	return a, nil
}

// verifyUnasked adds the partition implicitly, for a recreated topic or a producer that sends no AddPartitionsToTxn (KIP-890).
// Such a producer does not wait for its previous transaction to complete, so a cached result could put a batch into the previous
// transaction.
func (c *Transactions) verifyUnasked(ctx context.Context, id string, p txnids.ProducerEpoch, tp fsm.TP) (verifyResponse, error) {
	added := make(chan int16, 1)
	c.addUnasked(txnids.AddToTransaction{Requester: txnids.Requester{ID: id, ProducerEpoch: p}, Partitions: []fsm.TP{tp}}, func(again int16) { added <- again })
	select {
	case again := <-added:
		if again != 0 {
			return verifyResponse{Code: kerr.NotEnoughReplicas.Code}, nil
		}
		return c.lookUp(id, p, tp), nil
	case <-ctx.Done():
		return verifyResponse{}, context.Cause(ctx)
	}
}

func addsNothing(ts *txnids.Transactions, id string) bool {
	t := ts.Named(id)
	return t != nil && t.Handover&txnids.AddsNothing != 0
}

// addUnasked adds partitions or groups on a producer's behalf. done gets a code only if the producer must retry. Other errors
// surface when its batch or offsets are validated.
func (c *Transactions) addUnasked(add txnids.AddToTransaction, done func(again int16)) {
	add.Connection, add.NowMs = txnids.Unasked, time.Now().UnixMilli()
	c.enqueue(add.ID, fsm.Binary(&add), func(r fsm.TransactionResult) {
		if !kerr.IsRetriable(kerr.ErrorForCode(r.Code)) && r.Code != kerr.ConcurrentTransactions.Code {
			r.Code = 0
		}
		done(r.Code)
	})
}

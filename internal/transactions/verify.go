package transactions

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/raft/raftnode"
	"lockstep/proxy"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A partition's leader verifies a batch's transaction before it proposes the batch. A negative result must be current, because it
// makes clients abort or stop. A stale positive result is safe, because the partition rejects an ended transaction's number, and
// because no batch of the producer's next transaction can use that result:
//
//   - In the first protocol, the next transaction begins only after every partition has ended this one.
//   - In the second protocol, the producer does not wait for that, but its next transaction has another epoch.
//
// A producer that changes to the second protocol may keep its epoch. Its batches therefore use no result of the first protocol.

// verifyRequest asks the coordinator for the transaction of a batch. It is a peer message.
type verifyRequest struct {
	ID       []byte `json:"id"`
	Producer int64  `json:"producer"`
	Epoch    int16  `json:"epoch"`
	TP       fsm.TP `json:"tp"`
	Current  bool   `json:"current,omitempty"` // a positive result needs a quorum check too
	// Adds is proxy.ProduceTransaction.Adds.
	Adds []proxy.TopicPartition `json:"adds,omitempty"`
}

func (q *verifyRequest) producer() txnids.ProducerEpoch {
	return txnids.ProducerEpoch{Producer: q.Producer, Epoch: q.Epoch}
}

func (q *verifyRequest) isSecondProtocol() bool { return len(q.Adds) > 0 }

// verifyResponse names all partitions of the transaction, so that one request serves them all.
type verifyResponse struct {
	Code        int16               `json:"code,omitempty"`
	Transaction partlog.Transaction `json:"transaction,omitzero"`
	Partitions  []fsm.TP            `json:"partitions,omitempty"` // sorted
	// AddsNothing says that the producer has the flag txnids.AddsNothing.
	AddsNothing bool `json:"adds_nothing,omitempty"`
}

// mayBeStaleFor reports whether a result is positive, and may be used for a request although it is not current.
func (a *verifyResponse) mayBeStaleFor(q *verifyRequest) bool {
	_, added := slices.BinarySearchFunc(a.Partitions, q.TP, fsm.TP.Compare)
	return added && (a.AddsNothing || !q.isSecondProtocol())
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

func (v *verified) get(id string, q *verifyRequest) (partlog.Transaction, bool) {
	v.mu.Lock()
	known := v.byID[id]
	v.mu.Unlock()
	return known.Transaction, known.ProducerEpoch == q.producer() && known.mayBeStaleFor(q)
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

// find returns the producer's open transaction that includes the partition, or the error code for its batch.
func (c *Transactions) find(ctx context.Context, g *raftnode.Group, in proxy.ProduceTransaction, from sender, deadline time.Time) (partlog.Transaction, int16) {
	q := verifyRequest{ID: []byte(in.ID), Producer: from.Producer, Epoch: from.Epoch, TP: from.tp, Adds: in.Adds}
	if t, ok := c.verified.get(in.ID, &q); ok && !hasEnded(g, q.TP, t) {
		return t, 0
	}
	if a := c.lookUp(&q); a.mayBeStaleFor(&q) && !hasEnded(g, q.TP, a.Transaction) {
		return a.Transaction, 0
	}

	ctx, cancel := context.WithTimeout(ctx, min(time.Until(deadline), submitTimeout))
	defer cancel()
	call := leaderCall[verifyRequest, verifyResponse]{group: c.node.Catalog(), method: verifyTransactionCall, here: c.verifyHere,
		newRequest: func() verifyRequest { return q }}
	for _, q.Current = range []bool{false, true} {
		switch a, err := call.ask(ctx, c); {
		case err != nil:
			return partlog.Transaction{}, kerr.NotEnoughReplicas.Code
		case a.Code != 0:
			return partlog.Transaction{}, a.Code
		case !hasEnded(g, q.TP, a.Transaction):
			c.verified.put(in.ID, q.producer(), a)
			return a.Transaction, 0
		}
	}
	return partlog.Transaction{}, kerr.NotEnoughReplicas.Code // the transaction ended after the coordinator responded
}

// lookUp reads this node's catalog.
func (c *Transactions) lookUp(q *verifyRequest) (a verifyResponse) {
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		var t *txnids.TransactionalID
		if t, a.Code = ts.Verify(string(q.ID), q.producer(), q.TP); t != nil {
			a.Transaction = t.Current
			a.Partitions = t.Partitions
			a.AddsNothing = t.Handover&txnids.AddsNothing != 0
		}
	})
	return a
}

var verifyTransactionCall = peercall.NewMethod[verifyRequest, verifyResponse](transport.MethodVerifyTransaction, "a request about a transaction")

// verifyHere serves verifyTransactionCall.
func (c *Transactions) verifyHere(ctx context.Context, q verifyRequest) (verifyResponse, error) {
	if a := c.lookUp(&q); a.mayBeStaleFor(&q) && !q.Current {
		return a, nil
	}
	if c.connectionFor(&q) == txnids.Implicit { // the command's commit confirms this leader
		return c.verifyAfterAdding(ctx, &q, txnids.Implicit)
	}

	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return verifyResponse{}, err
	}
	a := c.lookUp(&q)
	connection := c.connectionFor(&q)
	if connection == 0 || connection == txnids.Unasked && a.Code == 0 {
		return a, nil
	}
	return c.verifyAfterAdding(ctx, &q, connection)
}

// connectionFor is connectionToAdd for a batch. It returns 0 for a fenced producer, whose batches must not cost a command each.
func (c *Transactions) connectionFor(q *verifyRequest) uint64 {
	var isCurrent, replaces bool
	c.read(func(g *fsm.Group, ts *txnids.Transactions) {
		t := ts.Named(string(q.ID))
		isCurrent = t.MayBelongTo(q.producer())
		replaces = g.Catalog.ReplacesIn(t, q.TP)
	})
	if !isCurrent {
		return 0
	}

	connection := c.connectionToAdd(string(q.ID), q.isSecondProtocol())
	if connection == 0 && replaces {
		return txnids.Unasked
	}
	return connection
}

// errMarkersPending makes the partition's leader ask again after a pause.
var errMarkersPending = errors.New("the producer's previous transaction still lacks markers")

// verifyAfterAdding adds partitions for a producer that sends no AddPartitionsToTxn for them.
func (c *Transactions) verifyAfterAdding(ctx context.Context, q *verifyRequest, connection uint64) (verifyResponse, error) {
	partitions := []fsm.TP{q.TP}
	if connection == txnids.Implicit {
		partitions = asTPs(q.Adds)
	}

	by := txnids.Requester{ID: string(q.ID), ProducerEpoch: q.producer(), Connection: connection}
	added := make(chan int16, 1)
	c.addOnBehalf(txnids.AddToTransaction{Requester: by, Partitions: partitions}, func(again int16) { added <- again })
	select {
	case again := <-added:
		switch again {
		case 0:
			return c.lookUp(q), nil
		case kerr.ConcurrentTransactions.Code:
			return verifyResponse{}, errMarkersPending
		}
		return verifyResponse{Code: kerr.NotEnoughReplicas.Code}, nil
	case <-ctx.Done():
		return verifyResponse{}, context.Cause(ctx)
	}
}

// connectionToAdd returns the connection id with which the coordinator adds a request's partitions or group to its transaction.
// It returns 0 if the producer must add them itself.
func (c *Transactions) connectionToAdd(id string, isSecondProtocol bool) (connection uint64) {
	c.read(func(g *fsm.Group, ts *txnids.Transactions) {
		switch t := ts.Named(id); {
		case isSecondProtocol && g.Catalog.FeatureLevel >= fsm.SecondProtocolLevel:
			connection = txnids.Implicit
		case t != nil && t.Handover&txnids.AddsNothing != 0:
			connection = txnids.Unasked
		}
	})
	return connection
}

// addOnBehalf adds partitions or groups for a producer. done gets a code only if the producer must retry. Other errors surface when
// its batch or offsets are validated.
func (c *Transactions) addOnBehalf(add txnids.AddToTransaction, done func(again int16)) {
	add.NowMs = time.Now().UnixMilli()
	c.add(&add, func(code int16) {
		if !kerr.IsRetriable(kerr.ErrorForCode(code)) && code != kerr.ConcurrentTransactions.Code {
			code = 0
		}
		done(code)
	})
}

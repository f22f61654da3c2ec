package transactions

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
)

// A transactional id's requests are proposed one at a time. While its transaction is prepared, requests that would get
// CONCURRENT_TRANSACTIONS wait here, because a client's backoff is much longer than writing the markers.

// tracked is a transactional id with a request, or with a transaction that is not completed. Transactions.mu guards it.
type tracked struct {
	id        string
	queue     []*request
	proposed  bool        // the head of the queue is proposed
	waitTimer *time.Timer // ends the wait of the head of the queue

	number   uint64      // of the transaction that timeout or prepared is for; 0: none
	timeout  *time.Timer // while it is open
	prepared *prepared   // while it is prepared
}

type request struct {
	cmd      fsm.Command
	deadline time.Time // of its wait for the last transaction to complete
	done     func(fsm.TransactionResult)
	// holdsSlot is set if a partition's leader waits for the request in a call; see slotWait.
	holdsSlot bool
}

func (r *request) refuse(code int16) {
	go r.done(fsm.TransactionResult{Code: code})
}

// enqueue queues a command for an id. It calls done once, without a lock and in another goroutine.
func (c *Transactions) enqueue(id string, cmd fsm.Command, done func(fsm.TransactionResult)) {
	c.enqueueRequest(id, &request{cmd: cmd, done: done})
}

func (c *Transactions) enqueueRequest(id string, r *request) {
	code := c.unavailable()
	if code == 0 && (r.cmd.Size() > c.cfg.MaxCommandBytes || len(id) > txnids.MaxTransactionalID) {
		code = kerr.InvalidRequest.Code
	}
	if code != 0 {
		r.refuse(code)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.track(id)
	r.deadline = time.Now().Add(cmp.Or(c.cfg.EndWait, endWait))
	t.queue = append(t.queue, r)
	c.advance(t)
}

func (c *Transactions) track(id string) *tracked {
	t := c.tracked[id]
	if t == nil {
		t = &tracked{id: id}
		c.tracked[id] = t
	}
	return t
}

// advance proposes an id's next request if its turn has come. c.mu is held.
func (c *Transactions) advance(t *tracked) {
	if t.waitTimer != nil {
		t.waitTimer.Stop()
		t.waitTimer = nil
	}
	if len(t.queue) == 0 && t.number == 0 && c.tracked[t.id] == t {
		delete(c.tracked, t.id)
	}
	if len(t.queue) == 0 || t.proposed {
		return
	}
	next := t.queue[0]
	if next.holdsSlot && t.awaitsMarkers() {
		next.deadline = t.prepared.since.Add(slotWait)
		if !time.Now().Before(next.deadline) {
			t.queue[0] = nil
			t.queue = t.queue[1:]
			next.refuse(kerr.ConcurrentTransactions.Code)
			c.advance(t)
			return
		}
	}
	if left := time.Until(next.deadline); left > 0 && t.awaitsMarkers() && next.cmd.Kind != fsm.KindDecideTransaction {
		t.waitTimer = time.AfterFunc(left, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.advance(t)
		})
		return
	}
	t.proposed = true
	c.node.Catalog().Propose(next.cmd, func(r fsm.Result, err error) {
		result := fsm.TransactionResult{Code: cmp.Or(r.Code, kerr.NotCoordinator.Code)} // also if the outcome is unknown
		if err == nil && r.Transaction != nil {
			result = *r.Transaction
		}
		if c.handleResult(t, result.Code) {
			next.done(result)
		}
	})
}

// handleResult handles the result of an id's first request, and reports whether it is final.
func (c *Transactions) handleResult(t *tracked, code int16) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.proposed = false
	c.follow(t)
	final := code != kerr.ConcurrentTransactions.Code || c.leading == nil || !time.Now().Before(t.queue[0].deadline)
	if final {
		t.queue[0] = nil
		t.queue = t.queue[1:]
	}
	c.advance(t)
	return final
}

func (t *tracked) awaitsMarkers() bool { return t.prepared != nil && !t.prepared.marked }

package transactions

import (
	"cmp"
	"context"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/watch"
)

// The coordinator reconciles an id's timer and marker writes with the catalog: after each of its requests, and for all
// ids when it begins to lead and every second. So the next leader continues where this one stopped.

const (
	// compareEvery is the reconcile interval. It only picks up other nodes' proposals: no request waits for it.
	compareEvery = time.Second
	// forgetEvery is the most that one entry advances the replicated clock, so these proposals keep it up with real time.
	forgetEvery = fsm.MaxElapsedMs * time.Millisecond
)

// followLeadership coordinates during each leadership of the catalog, until the node closes.
func (c *Transactions) followLeadership() {
	for c.ctx.Err() == nil {
		leading, changed := c.node.Catalog().Leading.Changed()
		ctx, cancel := context.WithCancel(c.ctx)
		var duties sync.WaitGroup
		if leading != nil {
			c.mu.Lock()
			c.leading = ctx
			c.mu.Unlock()
			c.followAll()
			duties.Go(func() { c.every(ctx, retryEvery, c.setSwitch) })
			duties.Go(func() { c.every(ctx, retryEvery, c.finishRecovery) })
			duties.Go(func() { c.every(ctx, compareEvery, func(context.Context) { c.followAll() }) })
			duties.Go(func() { c.every(ctx, min(forgetEvery, c.forgetAfter()), c.forgetIdle) })
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		cancel()
		c.mu.Lock()
		c.leading = nil
		c.mu.Unlock()
		c.followAll()
		duties.Wait()
	}
}

// every repeats a task until the context ends. Like all changes, the tasks wait for fsm.MinServingLevel.
func (c *Transactions) every(ctx context.Context, pause time.Duration, duty func(context.Context)) {
	for range watch.Polls(ctx, pause) {
		if c.node.FeatureLevel() >= fsm.MinServingLevel {
			duty(ctx)
		}
	}
}

func (c *Transactions) followAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leading != nil {
		c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
			for t := range ts.Uncompleted() {
				c.track(t.Name)
			}
		})
	}
	for _, t := range c.tracked {
		c.follow(t)
		c.advance(t)
	}
}

// follow starts and stops an id's timeout and its marker writes as the catalog says. c.mu is held.
func (c *Transactions) follow(t *tracked) {
	var now txnids.TransactionalID // stays zero without an uncompleted transaction
	if c.leading != nil {
		c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
			if known := ts.Named(t.id); known != nil && known.Uncompleted() {
				now = *known
			}
		})
	}
	if t.timeout != nil && (now.Current.Number != t.number || now.State != txnids.TransactionOpen) {
		t.timeout.Stop()
		t.timeout = nil
	}
	if now.Current.Number != t.number {
		t.number = now.Current.Number
		t.prepared = nil
	}
	ctx := c.leading
	switch {
	case now.State == txnids.TransactionOpen && t.timeout == nil:
		c.startTimeout(t, time.Duration(now.TimeoutMs)*time.Millisecond)
	case now.State == txnids.TransactionPrepared && t.prepared == nil:
		e := &prepared{id: t.id, since: time.Now(), decided: fsm.EndTransaction{Transaction: now.Current, Outcome: now.Outcome, Partitions: now.Partitions}}
		t.prepared = e
		c.wg.Go(func() { c.end(ctx, e) })
	}
}

// followID reconciles an id after a command that did not go through its queue.
func (c *Transactions) followID(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.track(id)
	c.follow(t)
	c.advance(t)
}

// setSwitch enables transactions if every member's broker supports them, and disables them otherwise.
func (c *Transactions) setSwitch(ctx context.Context) {
	able, known, why := c.view.TransactionSupport()
	want := txnids.SwitchTransactions{On: able}
	same := false
	if !able {
		want.WhyOff = cmp.Or(why, "a member's broker cannot hold them")
	}
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) { same = ts.On == want.On && ts.WhyOff == want.WhyOff })
	if !known || same {
		return
	}
	switch _, err := c.submit(ctx, fsm.KindSwitchTransactions, want); {
	case err != nil:
		c.log.Debug("cannot switch transactions yet", "on", able, "error", err)
	case able:
		c.log.Info("transactions are on: every member's broker can hold them")
	default:
		c.log.Warn("transactions are off: none begins, and open ones may end", "reason", want.WhyOff)
	}
}

func (c *Transactions) forgetAfter() time.Duration { return cmp.Or(c.cfg.ForgetAfter, forgetAfter) }

// forgetIdle proposes the expiry of idle transactional ids.
func (c *Transactions) forgetIdle(ctx context.Context) {
	some := false
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		ids, _ := ts.Count()
		some = ids > 0 || len(ts.Differences) > 0
	})
	if !some {
		return
	}

	idle := c.forgetAfter() + c.cleanupInterval(synonyms.TransactionRemoveInterval, removeInterval)
	if _, err := c.submit(ctx, fsm.KindForgetTransactionalIDs, txnids.ForgetTransactionalIDs{IdleMs: idle.Milliseconds()}); err != nil {
		c.log.Debug("cannot forget unused transactional ids now", "error", err)
	}
}

// Package coalesce lets many goroutines share an operation that has a high fixed cost, such as a request or an fsync.
//
// A Queue runs one operation at a time. The items that arrive meanwhile form the next batch. A single caller therefore never waits
// for a timer, and a thousand callers need only a few operations.
package coalesce

import (
	"context"
	"slices"
	"sync"
)

// Traits decide which items may share a batch. Kind and Key must be comparable.
type Traits struct {
	// Kind is the same for all items of a batch.
	Kind any
	// Key, unless it is nil, occurs only once in a batch. Items with the same Key are sent in the order of their arrival.
	Key any
	// Weight counts towards Queue.Limit.
	Weight int
}

// Queue collects items into batches. An item is only ever part of a batch that began after Do was called, so a result is never
// older than its question. Set the exported fields before the first call. Safe for use by many goroutines.
type Queue[Item, Result any] struct {
	// Send runs the operation for one batch. All callers of the batch get the same Result, and must not modify it.
	Send func(ctx context.Context, items []Item) (Result, error)
	// Limit bounds the weight of a batch. An item that is heavier is sent alone.
	Limit int
	// Split reports whether an error of Send may be the fault of one item, and the operation may be repeated. The two halves of
	// the batch are then sent separately, until that item is alone. nil: no batch is sent twice.
	Split func(error) bool
	// Finish lets a batch run to its end after all its callers have left, so that no later batch overtakes it. Otherwise the
	// context of Send ends.
	Finish bool

	mu      sync.Mutex // guards the fields below
	waiting []*call[Item, Result]
	current *batch[Item, Result] // the newest batch; nil if the queue is idle
	idle    chan struct{}        // closed when the sending goroutine ends; nil if there is none
}

type call[Item, Result any] struct {
	item   Item
	traits Traits
	ctx    context.Context
	batch  *batch[Item, Result] // nil while the call is waiting; guarded by Queue.mu

	done   chan struct{} // closed when the fields below are set
	result Result
	err    error
}

type batch[Item, Result any] struct {
	calls     []*call[Item, Result]
	abandoned int // how many callers have left; guarded by Queue.mu
	cancel    context.CancelFunc
	done      chan struct{}
}

// Do returns the result of the batch that had the item. If ctx ends first, Do returns its cause, and the item may or may not be
// sent. The other items of the batch are not affected.
func (q *Queue[Item, Result]) Do(ctx context.Context, item Item, traits Traits) (Result, error) {
	c := &call[Item, Result]{item: item, traits: traits, ctx: ctx, done: make(chan struct{})}
	q.add(c)

	select {
	case <-c.done:
		return c.result, c.err
	case <-ctx.Done():
		q.abandon(c)
		var none Result
		return none, context.Cause(ctx)
	}
}

func (q *Queue[Item, Result]) add(c *call[Item, Result]) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.waiting = append(q.waiting, c)
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.sendAll()
	}
}

func (q *Queue[Item, Result]) abandon(c *call[Item, Result]) {
	q.mu.Lock()
	defer q.mu.Unlock()

	b := c.batch
	if b == nil { // take drops the call
		return
	}
	b.abandoned++
	if b.abandoned == len(b.calls) && !q.Finish {
		b.cancel()
	}
}

func (q *Queue[Item, Result]) sendAll() {
	for {
		ctx, cancel := context.WithCancel(context.Background())
		b := q.next(cancel)
		if b == nil {
			cancel()
			return
		}

		q.send(ctx, b.calls)
		cancel()
		close(b.done)
	}
}

// next begins the next batch. If no call is waiting, it returns nil, and the sending goroutine must end.
func (q *Queue[Item, Result]) next(cancel context.CancelFunc) *batch[Item, Result] {
	q.mu.Lock()
	defer q.mu.Unlock()

	calls := q.take()
	if len(calls) == 0 {
		close(q.idle)
		q.idle = nil
		q.current = nil
		return nil
	}

	q.current = &batch[Item, Result]{calls: calls, cancel: cancel, done: make(chan struct{})}
	for _, c := range calls {
		c.batch = q.current
	}
	return q.current
}

// take removes the oldest call from the queue, with the calls that can share its batch. q.mu is held.
func (q *Queue[Item, Result]) take() (taken []*call[Item, Result]) {
	var left []*call[Item, Result]
	keys := make(map[any]bool)
	weight := 0
	for _, c := range q.waiting {
		if c.ctx.Err() != nil {
			continue
		}

		fits := len(taken) == 0 || c.traits.Kind == taken[0].traits.Kind && weight+c.traits.Weight <= q.Limit
		if fits && !keys[c.traits.Key] {
			taken = append(taken, c)
			weight += c.traits.Weight
		} else {
			left = append(left, c)
		}
		if c.traits.Key != nil {
			keys[c.traits.Key] = true
		}
	}
	q.waiting = left
	return taken
}

func (q *Queue[Item, Result]) send(ctx context.Context, calls []*call[Item, Result]) {
	items := make([]Item, len(calls))
	for i, c := range calls {
		items[i] = c.item
	}

	result, err := q.Send(ctx, items)
	if err != nil && len(calls) > 1 && ctx.Err() == nil && q.Split != nil && q.Split(err) {
		for half := range slices.Chunk(calls, (len(calls)+1)/2) {
			q.send(ctx, half)
		}
		return
	}

	for _, c := range calls {
		c.result = result
		c.err = err
		close(c.done)
	}
}

// AwaitAbandoned returns when no item is being sent whose Do has already returned. Such an item is never sent later, either.
func (q *Queue[Item, Result]) AwaitAbandoned(ctx context.Context) error {
	q.mu.Lock()
	b := q.current
	pending := b != nil && b.abandoned > 0
	q.mu.Unlock()
	if !pending {
		return nil
	}

	select {
	case <-b.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Wait returns when the queue has been empty, and its goroutine has ended. Make Send fail first.
func (q *Queue[Item, Result]) Wait() {
	q.mu.Lock()
	idle := q.idle
	q.mu.Unlock()
	if idle != nil {
		<-idle
	}
}

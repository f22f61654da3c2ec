package transport

import (
	"context"
	"errors"
	"sync"
	"time"
)

// maxPartsAwaited is how many parts may pass while a call waits for its turn: twice what a connection's handlers may hold. After
// that it is the handler that does not respond.
const maxPartsAwaited = 2 * bytesPerConn * MaxResponse / maxChunk

// WithIdleTimeout is context.WithTimeout for calls whose request or response may be large. The time starts again whenever a part
// of a large message moves on the call's connection. Other calls' parts count too, because large messages go one after another.
func WithIdleTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	return &idleContext{inner, timer, timeout}, func() {
		timer.Stop()
		cancel(nil)
	}
}

type idleContext struct {
	context.Context
	timer   *time.Timer
	timeout time.Duration
}

type idleKey struct{}

// Value implements context.Context.
func (c *idleContext) Value(key any) any {
	if key == (idleKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// Err implements context.Context.
func (c *idleContext) Err() error {
	err := c.Context.Err()
	if err != nil && errors.Is(context.Cause(c.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

// idleCalls are a connection's running calls that have an idle timeout. The zero value is ready.
type idleCalls struct {
	mu    sync.Mutex
	calls map[uint64]*idleCall // by request id
}

type idleCall struct {
	ctx   *idleContext
	parts int // that have moved since it began
}

func (cs *idleCalls) add(id uint64, ctx *idleContext) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.calls == nil {
		cs.calls = make(map[uint64]*idleCall)
	}
	cs.calls[id] = &idleCall{ctx: ctx}
}

func (cs *idleCalls) remove(id uint64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.calls, id)
}

// notePart is called when a part of a large message was sent or received.
func (cs *idleCalls) notePart() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.calls {
		c.parts++
		if c.parts <= maxPartsAwaited {
			c.ctx.timer.Reset(c.ctx.timeout)
		}
	}
}

package transport

import (
	"context"
	"errors"
	"sync"
	"time"
)

// maxPartsAwaited is how many parts of large messages may extend a call's timeout. It covers twice the bytes that a connection's
// handlers may hold. A call that waits for longer is not queued behind other messages; its handler is not responding.
const maxPartsAwaited = 2 * bytesPerConn * MaxResponse / maxChunk

// WithIdleTimeout is context.WithTimeout for calls whose request or response may be large. The timeout restarts whenever a part of a
// large message is sent or received on the call's connection. Parts of other calls count too, because large messages are sent one at
// a time.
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

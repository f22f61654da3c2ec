package topics

import (
	"context"
	"fmt"
	"sync"
)

// topicPermits counts the lanes that may have appends in flight to a topic. Appends name a topic only by its name, so a late
// one could reach the next topic of that name. Therefore a topic is deleted or created again only when no lane has a permit.
type topicPermits struct {
	n        int
	revoking bool
	revoked  chan struct{} // closed to ask the holders to finish
	idle     chan struct{} // closed when the last holder has finished
}

// Permit is the permission to append to a topic. When Revoked is closed, the holder waits for
// its responses, or for the loss of its connection, and calls Release.
type Permit struct {
	Revoked <-chan struct{}
	Release func() // may be called more than once
}

// permit returns a new permit. The topic's name is locked.
func (k *Keeper) permit(id uint64) *Permit {
	k.mu.Lock()
	defer k.mu.Unlock()
	u := k.permits[id]
	if u == nil {
		u = &topicPermits{revoked: make(chan struct{}), idle: make(chan struct{})}
		k.permits[id] = u
	}
	u.n++
	return &Permit{Revoked: u.revoked, Release: sync.OnceFunc(func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		u.n--
		if u.n == 0 {
			delete(k.permits, id)
			close(u.idle)
		}
	})}
}

// revoke returns when no lane has a permit for the topic. The topic's name is locked, so no
// lane gets a new one.
func (k *Keeper) revoke(ctx context.Context, id uint64) error {
	k.mu.Lock()
	u := k.permits[id]
	if u != nil && !u.revoking {
		u.revoking = true
		close(u.revoked)
	}
	k.mu.Unlock()
	if u == nil {
		return nil
	}
	select {
	case <-u.idle:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for appends in flight: %w", context.Cause(ctx))
	}
}

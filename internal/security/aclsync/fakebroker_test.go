package aclsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// accessBroker is a broker that has ACLs and quotas only.
type accessBroker struct {
	mu       sync.Mutex
	up       bool
	changed  chan struct{}
	authless bool
	unlisted bool   // it cannot list its quotas
	refuses  string // resource whose ACLs it refuses
	failures int    // how many more changes fail
	acls     map[kafkawire.ACL]bool
	quotas   map[kafkawire.Quota]float64
	users    map[kafkawire.User]string // their salted passwords
	log      []string                  // changes in order
	asked    int                       // for its ACLs
	listings int                       // of ACLs, quotas and users
	lagging  bool                      // it lists no ACLs, as if it had not applied them yet
	did      watch.Index               // counts log
	onChange func()                    // called before each change, without mu
}

func newAccessBroker() *accessBroker {
	return &accessBroker{up: true, changed: make(chan struct{}), acls: make(map[kafkawire.ACL]bool), quotas: make(map[kafkawire.Quota]float64),
		users: make(map[kafkawire.User]string)}
}

// edit changes the broker directly.
func (b *accessBroker) edit(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// brokerState is a copy, which a test may read while the Enforcer runs.
type brokerState struct {
	failures, asked int
	listings        int
	quotas          map[kafkawire.Quota]float64
	log             []string
}

func (b *accessBroker) state() brokerState {
	b.mu.Lock()
	defer b.mu.Unlock()
	return brokerState{failures: b.failures, asked: b.asked, listings: b.listings, quotas: maps.Clone(b.quotas), log: slices.Clone(b.log)}
}

func (b *accessBroker) setUp(up bool) {
	b.edit(func() {
		b.up = up
		close(b.changed)
		b.changed = make(chan struct{})
	})
}

func (b *accessBroker) isUp() (up bool) {
	b.edit(func() { up = b.up })
	return up
}

func (b *accessBroker) Changed() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed
}

func (b *accessBroker) WaitUp(ctx context.Context) error {
	for {
		b.mu.Lock()
		up, changed := b.up, b.changed
		b.mu.Unlock()
		if up {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (b *accessBroker) ACLs(context.Context) ([]kafkawire.ACL, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.asked++
	b.listings++
	if b.lagging {
		return nil, nil
	}
	if b.authless {
		return nil, fmt.Errorf("list: %w", broker.ErrNoAuthorizer)
	}
	return slices.Collect(maps.Keys(b.acls)), nil
}

func (b *accessBroker) change(what string, f func()) error {
	if b.onChange != nil {
		b.onChange()
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failures > 0 {
		b.failures--
		return errors.New("connection lost")
	}
	b.log = append(b.log, what)
	f()
	b.did.Set(uint64(len(b.log)))
	return nil
}

func (b *accessBroker) CreateACLs(_ context.Context, acls []kafkawire.ACL, refused func(kafkawire.ACL, error)) error {
	return b.change(fmt.Sprint("create", names(acls)), func() {
		for _, acl := range acls {
			if acl.Name == b.refuses {
				refused(acl, &broker.CodeError{Code: kerr.InvalidRequest.Code})
				continue
			}
			b.acls[acl] = true
		}
	})
}

func (b *accessBroker) DeleteACLs(_ context.Context, acls []kafkawire.ACL, _ func(kafkawire.ACL, error)) error {
	return b.change(fmt.Sprint("delete", names(acls)), func() {
		for _, acl := range acls {
			delete(b.acls, acl)
		}
	})
}

func (b *accessBroker) Quotas(context.Context) (map[kafkawire.Quota]float64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.listings++
	if b.unlisted {
		return nil, broker.ErrUnsupported
	}
	return maps.Clone(b.quotas), nil
}

func (b *accessBroker) AlterQuotas(_ context.Context, changes []kafkawire.QuotaChange, _ func(kafkawire.Quota, error)) error {
	return b.change(fmt.Sprint("quotas ", len(changes)), func() {
		for _, c := range changes {
			if c.Delete {
				delete(b.quotas, c.Quota)
			} else {
				b.quotas[c.Quota] = c.Value
			}
		}
	})
}

func names(acls []kafkawire.ACL) (out []string) {
	for _, acl := range acls {
		out = append(out, acl.Name)
	}
	return out
}

func (b *accessBroker) topics() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(slices.Values(names(slices.Collect(maps.Keys(b.acls)))))
}

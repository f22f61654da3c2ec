package transport

import (
	"errors"
	"net"
	"sync"
	"time"
)

// unknownPeerEvery is the shortest time between two log lines about unknown peers.
const unknownPeerEvery = 10 * time.Second

// warningKey is one kind of stream with one peer.
type warningKey struct {
	node     int32
	kind     streamKind
	group    uint32
	incoming bool
}

// warningThrottle decides what to log. Peers reconnect many times a second, so the transport
// logs a problem only when it begins, changes or ends.
type warningThrottle struct {
	mu              sync.Mutex
	last            map[warningKey]string
	lastUnknownPeer time.Time // when the last one was logged
	withheld        int       // unknown peers that were not logged since then
}

func newWarningThrottle() *warningThrottle {
	return &warningThrottle{last: make(map[warningKey]string)}
}

// problem notes the reason of a failure and reports whether it is new.
func (t *warningThrottle) problem(key warningKey, reason string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last, ok := t.last[key]; ok && last == reason {
		return false
	}
	t.last[key] = reason
	return true
}

// recovered notes a success and reports whether there was a problem before it.
func (t *warningThrottle) recovered(key warningKey) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, hadProblem := t.last[key]
	delete(t.last, key)
	return hadProblem
}

// unknownPeer reports whether to log an unknown peer, and how many were not logged before it.
func (t *warningThrottle) unknownPeer(now time.Time) (bool, int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.lastUnknownPeer.IsZero() && now.Sub(t.lastUnknownPeer) < unknownPeerEvery {
		t.withheld++
		return false, 0
	}
	n := t.withheld
	t.lastUnknownPeer = now
	t.withheld = 0
	return true, n
}

// reasonOf returns the part of an error that is the same at every attempt. It leaves out the
// local port of a connection.
func reasonOf(err error) string {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused.Reason
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Err != nil {
		return op.Op + ": " + op.Err.Error()
	}
	return err.Error()
}

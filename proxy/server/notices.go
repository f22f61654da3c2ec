package server

import (
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// noticeEvery is how often a warning of one kind about one host is logged. A scanner or a client
// with the wrong security.protocol retries for ever, and would fill the log.
const noticeEvery = 30 * time.Second

// maxNotices bounds the memory for many addresses.
const maxNotices = 4096

// notices rate-limits warnings per remote host and reason, and counts the suppressed ones.
type notices struct {
	log hclog.Logger
	now func() time.Time

	denials denialLimiter

	mu     sync.Mutex
	seen   map[noticeKey]*noticeState
	logged map[noticeKey]bool // what once has logged
}

type noticeKey struct{ host, reason string }

type noticeState struct {
	at         time.Time
	suppressed int
}

func newNotices(log hclog.Logger) *notices {
	return &notices{log: log, now: time.Now, seen: make(map[noticeKey]*noticeState), logged: make(map[noticeKey]bool)}
}

// warn logs event for the host, unless the same reason was logged for it within noticeEvery. The
// next line has the number of suppressed ones.
func (n *notices) warn(host, reason, event string, args ...any) {
	n.mu.Lock()
	now := n.now()
	key := noticeKey{host, reason}
	st := n.seen[key]
	if st != nil && now.Sub(st.at) < noticeEvery {
		st.suppressed++
		n.mu.Unlock()
		return
	}
	if st == nil {
		n.makeRoomLocked(now)
		st = &noticeState{}
		n.seen[key] = st
	}
	if st.suppressed > 0 {
		args = append(args, "suppressed", st.suppressed)
	}
	st.at = now
	st.suppressed = 0
	n.mu.Unlock()
	n.log.Warn(event, args...)
}

// once logs event only once per host and subject. After maxNotices subjects it falls back to warn, for all hosts together, so
// that made-up subjects fill neither the memory nor the log.
func (n *notices) once(host, subject, event string, args ...any) {
	key := noticeKey{host, subject}
	n.mu.Lock()
	logged := n.logged[key]
	full := len(n.logged) >= maxNotices
	if !full {
		n.logged[key] = true
	}
	n.mu.Unlock()
	switch {
	case logged:
	case full:
		n.warn("", event, event, args...)
	default:
		n.log.Warn(event, args...)
	}
}

// makeRoomLocked evicts expired entries, or all if none has expired: an extra log line is harmless. n.mu is held.
func (n *notices) makeRoomLocked(now time.Time) {
	if len(n.seen) < maxNotices {
		return
	}
	maps.DeleteFunc(n.seen, func(_ noticeKey, st *noticeState) bool { return now.Sub(st.at) >= noticeEvery })
	if len(n.seen) >= maxNotices {
		clear(n.seen)
	}
}

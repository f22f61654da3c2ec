package apply

import (
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
)

// Nobody waits for most batches of a follower, nor for those that a leader has promised. They linger, as with a producer's linger.ms:
// the session holds them until it sends a request anyway (internal/broker/linger.go). This file decides which batches may linger, and
// ends the wait once somebody needs them.

const (
	// maxLaneLingering is how many batches a lane may hold and still linger. With more it has a backlog, and needs all of
	// backlog.MaxInFlight.
	maxLaneLingering = 3
	// lingerEntries is how many Raft entries may overtake a lingering batch. Other nodes measure a broker's lag in
	// entries, and must not mistake lingering for lag.
	lingerEntries = 32
	// followerReadFor is how long a partition's batches do not linger after a Fetch. It is longer than a
	// consumer lets a Fetch wait.
	followerReadFor = 5 * time.Minute
)

// groupLinger is what a group's lanes share about lingering batches. Any goroutine may use it.
type groupLinger struct {
	allowed atomic.Bool
	session atomic.Pointer[Session] // the session of the newest lingering batch; nil: none yet
}

// hurry sends all lingering batches now.
func (l *groupLinger) hurry() {
	if s := l.session.Load(); s != nil {
		(*s).Hurry()
	}
}

// AllowLinger says whether a group's batches may wait for the next request to the broker: another
// node leads the group, and this one is not stopping. At first they may not.
func (a *Applier) AllowLinger(group uint32, allowed bool) {
	if f := a.feeders[group]; f != nil && f.linger.allowed.Swap(allowed) && !allowed {
		f.linger.hurry()
	}
}

// mayLinger reports whether this node's role in the group lets any batch linger.
func (f *feeder) mayLinger() bool { return f.linger.allowed.Load() || f.promises.allowed.Load() }

// NoteFollowerRead says that a consumer reads a partition from this node, which does not lead it.
func (a *Applier) NoteFollowerRead(tp fsm.TP) {
	if l := a.lane(tp); l != nil {
		l.owed(time.Now().Add(followerReadFor))
		l.hurry(l.view())
	}
}

// hurry sends the lingering batches now, if the lane has one.
func (l *lane) hurry(s *laneState) {
	if s.progress.acked < s.progress.lingerEnd {
		l.f.linger.hurry()
	}
}

// unawaited reports whether nobody waits for the lane's batches below an offset.
func (l *lane) unawaited(s *laneState, end int64, now time.Time) bool {
	promised := l.f.promises.allowed.Load() && end <= s.progress.promised
	if !promised && !l.f.linger.allowed.Load() {
		return false
	}
	if len(s.requests.waiters) > 0 || !now.After(s.requests.readUntil) {
		return false
	}
	keepsUp := s.cursor.source == fromFeeder && s.queue.Load.Batches <= maxLaneLingering
	return keepsUp && s.serves() && s.progress.acked >= max(s.progress.required, l.start.get().want)
}

// mayLinger reports whether a batch that is about to be sent may linger. A batch may not linger if the next batch could not be
// pipelined behind it. A transactional batch never lingers, because it cannot share a request with another transaction, and its
// marker follows soon.
func (p *pipe) mayLinger(conn *connection, it *backlog.Item, now time.Time) bool {
	l := p.l
	if !l.f.mayLinger() || it.Kind == partlog.Transactional {
		return false
	}
	since := l.a.fencedSince(now)
	pipelines := conn.success && conn.sess.Fences() && p.last.Fences(it, since) && it.IsFenced(since)
	if !pipelines {
		return false
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unawaited(&l.laneState, it.End(), now) {
		return false
	}
	l.progress.lingerEnd = it.End()
	if s := l.f.linger.session.Load(); s == nil || *s != conn.sess {
		l.f.linger.session.Store(new(conn.sess))
	}
	return true
}

// checkLinger sends a lingering batch now if a waiter arrived between mayLinger and the append.
func (p *pipe) checkLinger(conn *connection, now time.Time) {
	s := p.l.view()
	if !p.l.unawaited(s, s.progress.lingerEnd, now) {
		conn.sess.Hurry()
	}
}

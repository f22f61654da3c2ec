package apply

import (
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
)

// Nobody waits for most batches of a follower. They linger: the session holds them for a moment,
// until it sends a request anyway (internal/broker/linger.go). This file says which batches may
// wait, and ends the wait when somebody begins to care.

const (
	// maxLaneLingering is how many batches a lane may hold and still let them wait. With more it has a
	// backlog, and needs all of backlog.MaxInFlight.
	maxLaneLingering = 3
	// lingerEntries is how many entries may pass a lingering batch. Other nodes judge a broker by the entries
	// that it lacks, and must not take the wait for a lag.
	lingerEntries = 32
	// followerReadFor is how long a partition counts as read after a Fetch. It is longer than a
	// consumer lets a Fetch wait.
	followerReadFor = 5 * time.Minute
)

// groupLinger is what a group's lanes share about lingering batches. Any goroutine may use it.
type groupLinger struct {
	allowed atomic.Bool
	session atomic.Pointer[Session] // that got the newest lingering batch; nil: none yet
}

// hurry sends all lingering batches now.
func (r *groupLinger) hurry() {
	if s := r.session.Load(); s != nil {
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

// NoteFollowerRead says that a consumer reads a partition from this node, which does not lead it.
func (a *Applier) NoteFollowerRead(tp fsm.TP) {
	if l := a.lane(tp); l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.requests.readUntil = time.Now().Add(followerReadFor)
		l.hurry()
	}
}

// hurry sends the lingering batches now, if the lane has one. l.mu is held.
func (l *lane) hurry() {
	if l.progress.acked < l.progress.lingerEnd {
		l.f.linger.hurry()
	}
}

// unawaited reports whether nobody waits for the lane's batches. l.mu is held.
func (l *lane) unawaited(now time.Time) bool {
	return l.f.linger.allowed.Load() && len(l.waiters) == 0 && now.After(l.requests.readUntil) &&
		l.serves() && l.source.following && l.queue.Load.Batches <= maxLaneLingering &&
		l.progress.acked >= max(l.progress.required, l.start.want)
}

// mayRide reports whether a batch that is about to be sent may wait. It may not if the next batch
// could not follow before its answer. Nor may a transaction's: it shares no request with another
// transaction, and its marker is soon behind it.
func (p *pipe) mayRide(at *attachment, it *backlog.Item, now time.Time) bool {
	l := p.l
	if !l.f.linger.allowed.Load() || it.Kind == partlog.Transactional || !at.success || !at.sess.Fences() || !p.last.Fences(it, now) || !it.IsFenced(now) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unawaited(now) {
		return false
	}
	l.progress.lingerEnd = it.End()
	if s := l.f.linger.session.Load(); s == nil || *s != at.sess {
		l.f.linger.session.Store(new(at.sess))
	}
	return true
}

// checkLinger hurries a lingering batch that somebody began to wait for before the session had it.
func (p *pipe) checkLinger(at *attachment, now time.Time) {
	p.l.mu.Lock()
	defer p.l.mu.Unlock()
	if !p.l.unawaited(now) {
		at.sess.Hurry()
	}
}

// endLinger ends the wait of the lane's lingering batches, because the next item must wait for their answers.
func (p *pipe) endLinger() {
	p.l.mu.Lock()
	defer p.l.mu.Unlock()
	p.l.hurry()
}

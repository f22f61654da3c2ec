package pipeline

import (
	"slices"
	"time"

	"lockstep/internal/watch"
)

// A majority needs only some of the followers. For the others, entries linger, so that several share
// one request and one fsync. If a follower of the majority stalls, a commit is late by that time, once:
// the follower that overtakes it takes its place.

const (
	linger = 20 * time.Millisecond
	// fullBytes make a request worth its fsync.
	fullBytes = 64 << 10
	// votersFor is how long the voters are not asked for again. Wrong ones only delay commits.
	votersFor = time.Second
)

func (l *Leader) askVoters() {
	voters := l.cfg.Voters()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.voters = voters
	l.rank()
}

// rank decides whose entries linger. A node that does not vote is catching up, and does not wait. l.mu
// is held.
func (l *Leader) rank() {
	needed := len(l.voters) / 2
	for _, p := range l.open {
		votes := slices.Contains(l.voters, p.node)
		lingered := p.lingers
		if p.lingers = votes && needed == 0; votes && needed > 0 {
			needed--
		}
		if lingered && !p.lingers {
			watch.Signal(p.wake)
		}
	}
}

// noteLateAnswer is called when a follower has stored entries that lingered, from first on. It takes
// the place of one that got them at once and still lacks them. l.mu is held.
func (l *Leader) noteLateAnswer(p *Pipeline, first uint64) {
	at := slices.Index(l.open, p)
	for i, o := range l.open[:max(at, 0)] {
		if !o.lingers && o.answer.stored < first && slices.Contains(l.voters, o.node) {
			l.open[i], l.open[at] = p, o
			l.rank()
			return
		}
	}
}

// lingerLeft returns how long the queued entries may still wait. l.mu is held.
func (p *Pipeline) lingerLeft(now time.Time) time.Duration {
	if !p.lingers || p.due || p.queuedBytes >= fullBytes || len(p.next.Entries) >= p.leader.cfg.MaxEntries {
		return 0
	}
	return max(linger-now.Sub(p.queuedAt), 0)
}

package apply

import (
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/sys/watch"
)

// take removes all batches from the lane. They count as used memory until released.
func (p *pipe) take() []backlog.Item {
	l := p.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.requests.due() {
		return nil
	}
	return l.queue.Take()
}

// oldest returns the Raft index of the oldest batch that the broker is missing, 0 if none. The lane's mu is held.
func (p *pipe) oldest() uint64 {
	switch l := p.l; {
	case len(p.pending) > 0:
		return p.pending[0].Index
	case len(l.queue.Waiting) > 0:
		return l.queue.Waiting[0].Index
	case l.source.resume != nil:
		return l.source.resume.oldest()
	case !l.source.following:
		return l.progress.oldest // a catch-up is running, and it may push older entries
	}
	return 0
}

// hasRequests reports whether the pipe must start over or drop truncated batches.
func (p *pipe) hasRequests() bool {
	p.l.mu.Lock()
	defer p.l.mu.Unlock()
	return p.l.requests.due()
}

// handleRequests performs a requested restart or truncation, and reports whether there was a request.
func (p *pipe) handleRequests() bool {
	l := p.l
	l.mu.Lock()
	restart, due := l.requests.restart, l.requests.due()
	if from := l.requests.truncateFrom; from != nil {
		n := len(p.pending)
		for n > 0 && p.pending[n-1].Base >= *from {
			n--
			l.queue.Release(p.pending[n].Load())
		}
		p.pending = p.pending[:n]
		l.requests.truncateFrom = nil
		watch.Signal(l.requests.wake)
	}
	l.mu.Unlock()
	if restart {
		p.startOver()
	}
	return due
}

// startOver drops all batches. The next connection resumes at the newest checkpoint.
func (p *pipe) startOver() {
	l := p.l
	p.pending, p.last, p.restarting = nil, nil, true
	l.f.checkpoints.invalidations.Add(1) // the broker may have lost applied batches
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopInput()
	l.queue.Release(l.queue.Load)
	l.requests.clear()
	l.progress.compared, l.copying.load = false, nil
	l.progress.acked, l.copying.target, l.copying.err = 0, 0, ""
	l.progress.oldest = max(l.f.cache.checkpointIndex.Load(), 1)
}

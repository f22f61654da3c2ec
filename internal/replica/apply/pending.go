package apply

import (
	"lockstep/internal/sys/watch"
)

// oldest returns the Raft index of the oldest batch that the broker is missing, 0 if none. The lane's mu is held.
func (p *pipe) oldest() uint64 {
	switch l := p.l; {
	case len(p.pending) > 0:
		return p.pending[0].Index
	case len(l.queue.Waiting) > 0:
		return l.queue.Waiting[0].Index
	case l.cursor.resume != nil:
		return l.cursor.resume.Oldest()
	case l.cursor.source != fromFeeder:
		return l.progress.oldest // a catch-up is running, and it may push older entries
	}
	return 0
}

// hasRequests reports whether the pipe must start over or drop truncated batches.
func (p *pipe) hasRequests() bool { return p.l.view().requests.due() }

// handleRequests performs a requested restart or truncation, and reports whether there was a request.
func (p *pipe) handleRequests() bool {
	l := p.l
	l.mu.Lock()
	restart := l.requests.restart
	due := l.requests.due()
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

// startOver drops all batches, so that the lane resumes at the newest checkpoint. The lane must not be filling or following.
func (p *pipe) startOver() {
	l := p.l
	p.forgetBatches()
	p.restarting = true
	l.f.checkpoints.invalidations.Add(1) // the broker may have lost applied batches

	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropAllBatches()
	l.requests.clear()
	l.progress.acked = 0
	l.progress.target = 0
	l.progress.oldest = max(l.f.cache.checkpointIndex.Load(), 1)
	l.copied.stalled.Store(nil)
}

func (p *pipe) forgetBatches() {
	p.pending = nil
	p.last = nil
}

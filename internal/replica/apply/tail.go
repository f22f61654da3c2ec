package apply

import (
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// While consumers read a partition from its leader, the lane keeps the newest batches, so that those consumers need not wait for the
// broker. A partition that has had a transaction has no tail: each broker writes its own markers, and knows what was aborted.

const (
	// tailWantedFor is how long a tail is kept up after the last Fetch.
	tailWantedFor = 5 * time.Second
	// A batch stays in the tail for one to two times tailAge. Idle partitions thus leave the memory to the busy ones.
	tailAge = time.Second
	// tailsShare is the part of Config.GroupBytes that the group's tails may use.
	tailsShare = 4
)

// tailReaders are the Fetch requests that wait for a partition's tail. They may arrive in any phase.
type tailReaders struct {
	mu          sync.Mutex
	waiting     map[chan<- struct{}]struct{}
	wantedUntil time.Time
}

func (r *tailReaders) add(wake chan<- struct{}) (added bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, twice := r.waiting[wake]; twice {
		return false
	}
	if r.waiting == nil {
		r.waiting = make(map[chan<- struct{}]struct{})
	}
	r.waiting[wake] = struct{}{}
	return true
}

func (r *tailReaders) remove(wake chan<- struct{}, wantedUntil time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, wake)
	r.wantedUntil = wantedUntil
}

func (r *tailReaders) wantTail(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.waiting) > 0 || now.Before(r.wantedUntil)
}

func (r *tailReaders) wake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for reader := range r.waiting {
		watch.Signal(reader)
	}
}

// keepInTail adds a committed item, or drops the tail if nobody can use it. l.mu is held.
func (f *following) keepInTail(it *backlog.Item, now time.Time) {
	l := f.l
	plain := it.Kind == partlog.Records && !it.IsGap() && !l.history.transactions
	if !plain || !l.f.promises.allowed.Load() || !l.readers.wantTail(now) {
		f.tail.Clear()
		return
	}

	f.tail.Add(it, l.tp.Topic, now, l.a.cfg.GroupBytes/tailsShare)
	if f.expiry == nil {
		f.expiry = time.AfterFunc(tailAge, f.expireTail)
	}
}

func (f *following) expireTail() {
	l := f.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if f.expiry != nil && f.tail.Expire(time.Now().Add(-tailAge)) {
		f.expiry.Reset(tailAge)
	} else {
		f.expiry = nil
	}
}

// announce wakes the readers if there is more to read. l.mu is held.
func (f *following) announce() {
	visible := f.l.progress.visible()
	if f.l.serves() && visible != f.announced {
		f.announced = visible
		f.l.readers.wake()
	}
}

// WatchTails signals wake, whose capacity must be 1, whenever the result of ReadTail may have changed for one of the partitions. It
// returns false if this node lacks one of them, or if one is listed twice. In any case the caller must call stop.
func (a *Applier) WatchTails(partitions []fsm.TP, wake chan<- struct{}) (stop func(), ok bool) {
	lanes := make([]*lane, 0, len(partitions))
	stop = func() {
		until := time.Now().Add(tailWantedFor)
		for _, l := range lanes {
			l.readers.remove(wake, until)
		}
	}

	for _, tp := range partitions {
		l := a.lane(tp)
		if l == nil || !l.readers.add(wake) {
			return stop, false
		}
		lanes = append(lanes, l)
	}
	return stop, true
}

// ReadTail appends all batches from an offset to the end of the log, which it also returns. The batches must not be modified. It
// returns false if only the broker can serve that offset.
func (a *Applier) ReadTail(into []kafkawire.Batch, tp fsm.TP, offset int64) (batches []kafkawire.Batch, end int64, ok bool) {
	l := a.lane(tp)
	if l == nil || !l.f.promises.allowed.Load() {
		return into, 0, false
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.following()
	if f == nil || !l.isWhole(&l.laneState) || l.history.transactions || l.mayLackOrphans() {
		return into, 0, false
	}
	end = l.progress.visible()
	batches, ok = f.tail.Read(into, offset, end)
	return batches, end, ok
}

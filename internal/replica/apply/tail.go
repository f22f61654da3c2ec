package apply

import (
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

// laneTail is a tail with its readers. The lane's mu guards it.
type laneTail struct {
	backlog.Tail
	readers     map[chan<- struct{}]struct{}
	wantedUntil time.Time
	announced   int64       // the visible offset of which the readers know
	expiry      *time.Timer // nil unless it runs
}

// keepInTail adds a committed item, or drops the tail if nobody can use it. l.mu is held.
func (l *lane) keepInTail(it *backlog.Item, now time.Time) {
	t := &l.clients.tail
	wanted := len(t.readers) > 0 || now.Before(t.wantedUntil)
	if !wanted || it.Kind != partlog.Records || it.IsGap() || l.history.transactions || !l.f.promises.allowed.Load() {
		t.Clear()
		return
	}

	t.Add(it, l.tp.Topic, now, l.a.cfg.GroupBytes/tailsShare)
	if t.expiry == nil {
		t.expiry = time.AfterFunc(tailAge, l.expireTail)
	}
}

func (l *lane) expireTail() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := &l.clients.tail; t.expiry != nil && t.Expire(time.Now().Add(-tailAge)) {
		t.expiry.Reset(tailAge)
	} else {
		t.expiry = nil
	}
}

// forgetAhead drops what the lane holds beyond the broker's log, because that part of the log may have changed. l.mu is held.
func (l *lane) forgetAhead() {
	l.clients.promises.Forget()
	l.clients.tail.Clear()
	if l.clients.tail.expiry != nil {
		l.clients.tail.expiry.Stop()
		l.clients.tail.expiry = nil
	}
	l.clients.tail.wake()
}

func (t *laneTail) wake() {
	for r := range t.readers {
		watch.Signal(r)
	}
}

// announce wakes the readers if there is more to read.
func (t *laneTail) announce(visible int64) {
	if visible != t.announced {
		t.announced = visible
		t.wake()
	}
}

// WatchTails signals wake, whose capacity must be 1, whenever the result of ReadTail may have changed for one of the partitions. It
// returns false if this node lacks one of them, or if one is listed twice. In any case the caller must call stop.
func (p Promises) WatchTails(partitions []fsm.TP, wake chan<- struct{}) (stop func(), ok bool) {
	lanes := make([]*lane, 0, len(partitions))
	stop = func() {
		until := time.Now().Add(tailWantedFor)
		for _, l := range lanes {
			l.removeReader(wake, until)
		}
	}

	for _, tp := range partitions {
		l := p.a.lane(tp)
		if l == nil || !l.addReader(wake) {
			return stop, false
		}
		lanes = append(lanes, l)
	}
	return stop, true
}

func (l *lane) addReader(wake chan<- struct{}) (added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, twice := l.clients.tail.readers[wake]; twice {
		return false
	}
	if l.clients.tail.readers == nil {
		l.clients.tail.readers = make(map[chan<- struct{}]struct{})
	}
	l.clients.tail.readers[wake] = struct{}{}
	return true
}

func (l *lane) removeReader(wake chan<- struct{}, wantedUntil time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.clients.tail.readers, wake)
	l.clients.tail.wantedUntil = wantedUntil
}

// ReadTail appends all batches from an offset to the end of the log, which it also returns. The batches must not be modified. It
// returns false if only the broker can serve that offset.
func (p Promises) ReadTail(into []kafkawire.Batch, tp fsm.TP, offset int64) (batches []kafkawire.Batch, end int64, ok bool) {
	l := p.a.lane(tp)
	if l == nil || !l.f.promises.allowed.Load() {
		return into, 0, false
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isWhole() || l.history.transactions || l.mayLackOrphans() {
		return into, 0, false
	}
	end = l.visible()
	batches, ok = l.clients.tail.Read(into, offset, end)
	return batches, end, ok
}

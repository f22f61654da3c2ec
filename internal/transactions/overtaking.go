package transactions

import (
	"maps"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
)

// A partition that may have forgotten a producer accepts any sequence from it. If its first batch gets a retriable
// error and the second is appended, the first is out of order for ever. So later batches are put off with such an error
// too, until the first is retried.

// putOffFor is how long later batches are rejected if the first is never retried. It exceeds clients' delivery timeouts.
const putOffFor = 5 * time.Minute

// maxPutOff bounds the tracked senders, because a client can make up producer ids.
const maxPutOff = 100_000

// putOff holds the lowest sequence that got a retriable error. The zero value is ready.
type putOff struct {
	mu         sync.Mutex
	lowest     map[sender]putOffBatch
	overflowed time.Time // when the map was last full; for putOffFor after that, untracked senders are put off too
}

type sender struct {
	txnids.ProducerEpoch
	tp fsm.TP
}

type putOffBatch struct {
	sequence int32
	at       time.Time
}

func (o *putOff) note(s sender, sequence int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lowest == nil {
		o.lowest = make(map[sender]putOffBatch)
	}
	switch b, ok := o.lowest[s]; {
	case !ok && len(o.lowest) >= maxPutOff:
		o.overflowed = time.Now()
	case !ok || sequence <= b.sequence:
		o.lowest[s] = putOffBatch{sequence, time.Now()}
	}
}

// overtakes reports whether a batch must wait for an earlier one. known says whether the partition can check that itself.
func (o *putOff) overtakes(s sender, sequence int32, known func() bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	b, ok := o.lowest[s]
	if (ok || time.Since(o.overflowed) < putOffFor) && sequence > b.sequence && !known() {
		return true
	}
	delete(o.lowest, s)
	return false
}

func (o *putOff) expire() {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.lowest, func(_ sender, b putOffBatch) bool { return time.Since(b.at) > putOffFor })
}

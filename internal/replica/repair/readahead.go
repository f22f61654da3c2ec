package repair

import (
	"context"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/replica/throttle"
	"lockstep/kafkawire"
)

// A copy requests the next batches while it writes the previous ones. Only one request can be in flight, because each response
// determines the offset of the next request. A copy that still has to wait, for example for a distant peer, therefore asks for
// larger responses.
const (
	minCopyBytes = 256 << 10
	maxCopyBytes = 8 << 20

	// Responses grow when a copy waited longer than starved. They shrink if one takes slowResponse, so that a slow
	// network does not reach copyCallTimeout.
	starved      = 5 * time.Millisecond
	slowResponse = time.Second

	// bytesPerCopy is the memory for one partition that is being copied: the batches that await verification, the response that is
	// being written, and the next response.
	bytesPerCopy = maxBufferedBytes + 2*copyBytes
	// A Produce request takes one batch of each partition, so small batches need many partitions at once.
	minParallelCopies = 4
	maxParallelCopies = 32
	// A response has at least one batch, however large. At most maxLargeFetches copies at a time may therefore send a request
	// whose response could exceed their memory: a copy's first request for batches, and the request after a response above
	// largeResponse.
	maxLargeFetches = 4
	largeResponse   = 2 * copyBytes
)

// maxCopies returns how many partitions are copied at the same time. The others wait in order.
func (cfg *CopyConfig) maxCopies() int {
	return int(min(max(cfg.Memory/bytesPerCopy, minParallelCopies), maxParallelCopies))
}

// readAhead asks one peer for the responses of a copy. It belongs to the copy's goroutine.
type readAhead struct {
	r     *copyRun
	node  int32
	size  int64
	next  *request // nil: none is under way
	small bool     // the last response fit the memory of one copy
	holds bool     // it has a token of Fetcher.large
}

// request is a fetch that is in flight until done is closed.
type request struct {
	from   int64
	cancel context.CancelFunc
	done   chan struct{}

	response copyResponse
	err      error
	took     time.Duration
}

// read returns the peer's batches from an offset on.
func (a *readAhead) read(ctx context.Context, from int64) (copyResponse, error) {
	a.release() // copies of large batches take turns with those that wait for their first response
	if !a.small {
		if err := acquire(ctx, a.r.fetcher.large); err != nil {
			return copyResponse{}, err
		}
		a.holds = true
	}
	if a.next == nil || a.next.from != from {
		a.begin(ctx, from)
	}
	q := a.next
	began := time.Now()
	<-q.done
	waited := time.Since(began)
	a.stop()
	if q.err != nil {
		return copyResponse{}, q.err
	}
	if n := int64(len(q.response.batches)); n > 0 {
		a.small = n <= max(a.size, largeResponse)
		if a.small {
			a.release()
		}
	}
	switch {
	case q.took > slowResponse:
		a.size /= 2
	case waited > starved && q.took < slowResponse/4:
		a.size *= 2
	}
	s := sampleOf(q.response.batches)
	a.r.showSample(s)
	if err := a.r.received(ctx, &q.response); err != nil {
		return copyResponse{}, err
	}
	if a.small && a.r.fetcher.cfg.Memory > 0 && s.end > from && s.end < a.r.want.NextOffset {
		a.begin(ctx, s.end)
	}
	return q.response, nil
}

func (a *readAhead) begin(ctx context.Context, from int64) {
	a.stop()
	c := a.r.fetcher
	a.size = max(min(a.size, c.maxFetchBytes()), minCopyBytes)
	req := copyRequest{tp: a.r.p.TP(), from: from, max: int32(a.size)}
	ctx, cancel := context.WithCancel(ctx)
	q := &request{from: from, cancel: cancel, done: make(chan struct{})}
	a.next = q
	go func() {
		defer close(q.done)
		began := time.Now()
		q.response, q.err = c.ask(ctx, a.node, req)
		q.took = time.Since(began)
	}()
}

func (a *readAhead) close() {
	a.stop()
	a.release()
}

func (a *readAhead) release() {
	if a.holds {
		a.holds = false
		<-a.r.fetcher.large
	}
}

// stop ends the request that is under way.
func (a *readAhead) stop() {
	if a.next != nil {
		a.next.cancel()
		<-a.next.done
		a.next = nil
	}
}

// maxFetchBytes returns the largest response that fits one copy's share of the memory. Under a rate limit it is smaller, to
// smooth the peer's load.
func (f *Fetcher) maxFetchBytes() int64 {
	most := min(max((f.cfg.Memory/int64(max(len(f.slots), 1))-maxBufferedBytes)/2, copyBytes), maxCopyBytes)
	for _, rate := range []int64{f.cfg.BytesPerSecond, f.cfg.Reads.Rate()} {
		if rate > 0 {
			most = min(most, rate/16)
		}
	}
	return most
}

// sample is the measured size and copy cost of a range of offsets.
type sample struct{ offsets, cost, bytes, end int64 }

// sampleOf measures batches by their headers, before they are validated. Offset gaps count too, because fillers are written for them.
func sampleOf(raw []byte) (s sample) {
	for b := range kafkawire.WholeBatches(raw) {
		from := b.BaseOffset()
		end := partlog.LastOffset(b) + 1
		if s.offsets > 0 {
			from = s.end
		}
		if from < 0 || end <= from {
			break
		}
		s = sample{s.offsets + end - from, s.cost + throttle.Cost(len(b), end-from), s.bytes + int64(len(b)), end}
	}
	return s
}

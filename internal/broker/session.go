package broker

import (
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// produceTimeout is the timeout in the request. With one replica the broker never waits.
const produceTimeout = 30 * time.Second

// Append is one batch for one partition.
type Append struct {
	Topic     string
	Partition int32
	// Head and Body together are exactly one v2 record batch with its final offsets. Do
	// not change Body until the callback was called.
	Head [batchHeader]byte
	Body []byte
	// Marker takes the place of the batch, if it is not nil.
	Marker *Marker
	// MayWait says that nobody waits for the batch. See linger.go.
	MayWait bool
	// Step orders the batches and markers of a producer's transactions. See lagging.go.
	Step int
}

// Result is the outcome of one Append. If Err is nil, the broker responded: with Code 0 it has the batch at BaseOffset,
// with any other Code it refused it. ErrNotSent means that the broker has not executed the request, ErrConnLost that
// the outcome is unknown.
type Result struct {
	BaseOffset int64
	Code       int16
	Message    string // the broker's explanation of Code, may be empty
	Err        error
}

type topicPartition struct {
	topic     string
	partition int32
}

// pending is one queued or outstanding batch.
type pending struct {
	tp   topicPartition
	head [batchHeader]byte
	body []byte
	id   identity
	step int
	done func(Result)
	due  time.Time // until when it may wait for a request; zero: not at all
}

// size returns the size of the batch in bytes.
func (p *pending) size() int { return len(p.head) + len(p.body) }

// request is one Produce or WriteTxnMarkers request, or a keep-alive if batch is empty. The
// session's mu guards it until the broker has responded. Then the reader goroutine owns it.
type request struct {
	corr    int32
	written bool // bytes of it may have been sent: the outcome is unknown until the response
	sentAt  time.Time
	id      identity // of its transaction, if it has one
	step    int
	batch   []pending
	bytes   int
}

// Session is one append connection. Any goroutine may call Append.
//
// Per partition, batches are written in the order of the Append calls, and callbacks are
// called in that order. The session's reader goroutine calls all callbacks, one at a
// time. A callback must not block, because every partition of the session waits for it.
// It may call Append.
type Session struct {
	cfg            *Config
	conn           *conn
	produceVersion int16
	mode           AppendMode
	slots          chan struct{} // one token per outstanding request
	wake           chan struct{} // capacity 1: a batch was queued
	lost           chan struct{} // closed by fail
	drained        chan struct{} // closed when every callback was called after fail
	doubts         chan struct{} // see Appender.Doubts
	frame          produceFrame  // owned by the writer goroutine

	mu            sync.Mutex
	queues        map[topicPartition]*partitionQueue // partitions with queued batches
	order         []*partitionQueue                  // the same, in the order in which they are served
	inflight      []*request                         // outstanding, oldest first; the last may be unwritten
	inflightBytes int
	lastRequest   time.Time // when the last request with batches was made
	cause         error     // set once, by fail
	late          lateBatches
	lagging       lagging
	apart         bool // keep non-transactional and transactional batches in separate requests
}

// lateBatches were queued after fail.
type lateBatches struct {
	items    []pending
	draining bool // a goroutine will still report them
}

// partitionQueue holds the queued batches of one partition.
type partitionQueue struct {
	tp     topicPartition
	items  []pending
	passed int // requests sent while its first item waited
}

func newSession(cfg *Config, c *conn) (*Session, error) {
	version, err := c.versions.pick(kmsg.Produce)
	if err != nil {
		return nil, err
	}
	return &Session{
		cfg:            cfg,
		conn:           c,
		produceVersion: version,
		slots:          make(chan struct{}, cfg.MaxInFlightRequests),
		wake:           make(chan struct{}, 1),
		lost:           make(chan struct{}),
		drained:        make(chan struct{}),
		lastRequest:    time.Now(),
		queues:         make(map[topicPartition]*partitionQueue),
	}, nil
}

// Append queues one batch or marker without blocking and calls done exactly once. If the session
// is lost already, another goroutine calls done later, with ErrNotSent.
func (s *Session) Append(a Append, done func(Result)) {
	if kafkawire.Batch(a.Head[:]).MayBeFiller() {
		a.Head, a.Body = kafkawire.FillerFor(s.cfg.RefusedCodecs(), a.Head, a.Body)
	}
	p := pending{
		tp:   topicPartition{a.Topic, a.Partition},
		head: a.Head,
		body: a.Body,
		id:   identityOf(&a),
		step: a.Step,
		done: done,
	}
	if !s.Fences() {
		kafkawire.FlipProducer(p.head[:], p.size())
	}
	mayWait := a.MayWait && p.id.role == ordinary
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil {
		s.late.items = append(s.late.items, p)
		// The goroutine that reports the loss reports these batches too, after those that
		// were queued before.
		if !s.late.draining {
			s.late.draining = true
			go s.drainLate()
		}
		return
	}
	if mayWait {
		p.due = s.lastRequest.Add(s.cfg.Linger)
	}
	first := len(s.order) == 0
	q := s.queues[p.tp]
	if q == nil {
		q = &partitionQueue{tp: p.tp}
		s.queues[p.tp] = q
		s.order = append(s.order, q)
	}
	q.items = append(q.items, p)
	if first || !mayWait || s.lingerLeft() == 0 { // otherwise the writer's timer is set
		watch.Signal(s.wake)
	}
}

// Fences reports whether the broker refuses sequence gaps and recognises duplicates. If it does not, the caller waits
// for the response to a batch before it queues the partition's next one.
func (s *Session) Fences() bool { return s.mode != Serial }

// Done is closed when the connection is lost and every callback was called.
func (s *Session) Done() <-chan struct{} { return s.drained }

// fail ends the session. Only the first cause counts. Any goroutine may call it.
func (s *Session) fail(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil {
		return
	}
	s.cause = cause
	s.late.draining = true // the reader goroutine will drain
	close(s.lost)
	s.conn.close()
}

// readLoop matches responses to requests until the connection is lost. Then it reports the
// loss to every caller that waits.
func (s *Session) readLoop() {
	for !watch.Closed(s.lost) {
		body, err := readFrame(s.conn.br, maxResponseBytes)
		if err == nil {
			err = s.handleResponse(body)
		}
		if err != nil {
			s.fail(err)
		}
	}
	s.drain()
}

// handleResponse handles one response frame, on the reader goroutine.
func (s *Session) handleResponse(body []byte) error {
	r, err := s.pop(correlation(body))
	if err != nil {
		return err
	}
	<-s.slots
	if len(r.batch) == 0 {
		return nil
	}
	failpoint.Hit(failpoint.AppendResponded)
	results, err := s.results(r, body)
	if err != nil {
		r.abandon(err)
		return err
	}
	s.noteDenials(r, results)
	return r.deliver(results)
}

// results decodes the response to a request.
func (s *Session) results(r *request, body []byte) (map[topicPartition]Result, error) {
	switch {
	case s.declines(r.id):
		return declined(r), nil
	case r.id.role == marker:
		return s.markerResults(body)
	}
	resp := kmsg.NewPtrProduceResponse()
	resp.Version = s.produceVersion
	if err := decodeResponse(body, resp); err != nil {
		return nil, err
	}
	return produceResults(resp, len(r.batch)), nil
}

// pop removes the oldest request, to which the response must belong, and sets the read
// deadline for the next one.
func (s *Session) pop(corr int32) (*request, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.inflight) == 0 || s.inflight[0].corr != corr || !s.inflight[0].written {
		return nil, fmt.Errorf("%w: unexpected response with correlation id %d", ErrMalformed, corr)
	}
	r := s.inflight[0]
	wasBusy := s.busy()
	s.inflight[0] = nil
	s.inflight = s.inflight[1:]
	if awaited := s.lagging.noteResponse(r, time.Now()); awaited || wasBusy && len(s.order) > 0 {
		watch.Signal(s.wake)
	}
	s.inflightBytes -= r.bytes
	return r, s.armLocked()
}

// armLocked sets the read deadline for the oldest outstanding request. Without one there
// is no deadline. The caller holds mu.
func (s *Session) armLocked() error {
	var deadline time.Time
	if len(s.inflight) > 0 && s.inflight[0].written {
		deadline = s.inflight[0].sentAt.Add(s.cfg.RequestTimeout)
	}
	return s.conn.nc.SetReadDeadline(deadline)
}

func produceResults(resp *kmsg.ProduceResponse, partitions int) map[topicPartition]Result {
	results := make(map[topicPartition]Result, partitions)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			results[topicPartition{t.Topic, p.Partition}] = Result{
				BaseOffset: p.BaseOffset,
				Code:       p.ErrorCode,
				Message:    produceMessage(p),
			}
		}
	}
	return results
}

// deliver calls the callbacks of a completed request. If the response lacks a partition,
// its outcome is unknown, and the returned error ends the connection.
func (r *request) deliver(results map[topicPartition]Result) error {
	var missing error
	for _, p := range r.batch {
		res, ok := results[p.tp]
		if !ok {
			missing = fmt.Errorf("%w: no response for %s/%d", ErrMalformed, p.tp.topic, p.tp.partition)
			res = Result{Err: fmt.Errorf("%w: %w", ErrConnLost, missing)}
		}
		p.done(res)
	}
	return missing
}

func produceMessage(p *kmsg.ProduceResponseTopicPartition) string {
	if p.ErrorMessage != nil {
		return *p.ErrorMessage
	}
	for _, r := range p.ErrorRecords {
		if r.ErrorMessage != nil {
			return *r.ErrorMessage
		}
	}
	return ""
}

// abandon reports an unknown outcome for every batch of the request.
func (r *request) abandon(cause error) {
	for _, p := range r.batch {
		p.done(Result{Err: fmt.Errorf("%w: %w", ErrConnLost, cause)})
	}
}

// drain reports the loss, on the reader goroutine. The outcome of written requests is
// unknown; all others were not sent. The writer checks cause before it marks a request as
// written, so none becomes written during drain.
func (s *Session) drain() {
	s.mu.Lock()
	cause := s.cause
	inflight := s.inflight
	order := s.order
	s.inflight = nil
	s.order = nil
	s.queues = nil
	s.mu.Unlock()

	for _, r := range inflight {
		if r.written {
			r.abandon(cause)
			continue
		}
		for _, p := range r.batch {
			p.done(notSent(cause))
		}
	}
	for _, q := range order {
		for _, p := range q.items {
			p.done(notSent(cause))
		}
	}
	s.drainLate()
	close(s.drained)
}

// drainLate reports the loss for batches that were queued after it, in their order.
func (s *Session) drainLate() {
	for {
		s.mu.Lock()
		late := s.late.items
		cause := s.cause
		s.late.items = nil
		if len(late) == 0 {
			s.late.draining = false
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		for _, p := range late {
			p.done(notSent(cause))
		}
	}
}

func notSent(cause error) Result {
	return Result{Err: fmt.Errorf("%w: %w", ErrNotSent, cause)}
}

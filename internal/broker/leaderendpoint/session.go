package leaderendpoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// Batch is a record batch or a transaction marker with its offsets.
type Batch struct {
	Base, End int64
	Head      [kafkawire.BatchHeaderLen]byte
	Body      []byte // it must not change any more
	IsAbort   bool   // it is the marker of an aborted transaction
}

func (b *Batch) size() int { return len(b.Head) + len(b.Body) }

// Session appends to one partition for as long as the broker fetches it without an interruption. One goroutine uses it.
type Session struct {
	server    *server
	partition broker.Partition
	key       partitionKey
	wake      chan<- struct{} // of its owner; nil: none
	changed   chan struct{}   // for await; capacity 1

	// The server's mu guards these.
	open     bool
	unsent   []Batch
	sent     int64 // the end of the batches that the broker was sent
	stored   int64 // the end of the broker's log
	logStart int64 // the log start offset that the broker is told
	ended    error
}

var (
	errClosed     = errors.New("the session is closed")
	errNotFetched = errors.New("the broker has stopped fetching the partition")
	errStalled    = errors.New("the node leads it, and the broker's own log may say why it is not fetched")
	errNotStored  = errors.New("the broker has not stored the batches that it has fetched")
)

// Open returns a session when the broker fetches the partition, or nil if the broker does not follow its node. The session signals
// wake whenever the result of Stored has changed. Nothing else may append to the partition, and an earlier session of it ends.
func (e *Endpoint) Open(ctx context.Context, p broker.Partition, wake chan<- struct{}) (*Session, error) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.Broker.RequestTimeout)
	defer cancel()
	isFollowed, err := e.IsFollowed(ctx)
	if err != nil {
		return nil, fmt.Errorf("wait for the test whether the broker follows its node: %w", err)
	}
	if !isFollowed {
		return nil, nil
	}

	session, err := e.server.open(ctx, p, wake)
	if errors.Is(err, errStalled) {
		watch.Signal(e.stalled)
	}
	return session, err
}

func (s *server) open(ctx context.Context, p broker.Partition, wake chan<- struct{}) (*Session, error) {
	session := &Session{server: s, partition: p, key: partitionKey{p.TopicID, p.Index}, wake: wake, changed: make(chan struct{}, 1)}
	s.add(session)
	err := session.await(ctx, func() bool { return session.open })
	if err == nil {
		return session, nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	session.end(errClosed)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: %w", err, cmp.Or(s.obstacle, errStalled))
	}
	return nil, fmt.Errorf("wait for the broker to fetch the partition from its node: %w", err)
}

func (s *server) add(session *Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusal != nil {
		session.ended = s.refusal
		return
	}
	if earlier := s.sessions[session.key]; earlier != nil {
		earlier.end(errClosed)
	}
	s.sessions[session.key] = session
	s.byName[session.name()] = session

	if p := s.fetched[session.key]; p != nil && p.isSettled() {
		session.noteSettled(p)
		return
	}
	s.waiting[session] = struct{}{}
	s.lastWaitBegan = time.Now()
	watch.Signal(s.sessionWaits)
	for f := range s.fetchers { // a follower adds partitions only to its next request
		watch.Signal(f.wake)
	}
}

func (s *Session) name() partitionName { return partitionName{s.partition.Topic, s.partition.Index} }

// noteSettled is called when the broker has handled all that it was sent of the partition. The server's mu is held.
func (s *Session) noteSettled(p *partition) {
	hasGrown := s.open && p.end != s.stored
	if !s.open {
		s.open = true
		delete(s.server.waiting, s)
	}
	s.sent = p.end
	s.stored = p.end
	watch.Signal(s.changed)
	if hasGrown {
		watch.Signal(s.wake)
	}
}

// end ends the session. Only the first cause counts. The server's mu is held.
func (s *Session) end(cause error) {
	if s.ended != nil {
		return
	}
	s.ended = cause
	s.unsent = nil
	delete(s.server.waiting, s)
	delete(s.server.sessions, s.key)
	if s.server.byName[s.name()] == s {
		delete(s.server.byName, s.name())
	}
	watch.Signal(s.changed)
	watch.Signal(s.wake)
}

// await returns nil when done reports true. It calls done with the server's mu held.
func (s *Session) await(ctx context.Context, done func() bool) error {
	for {
		s.server.mu.Lock()
		err := s.ended
		isDone := err == nil && done()
		s.server.mu.Unlock()
		if isDone || err != nil {
			return err
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Offer queues batches without blocking. They must follow each other and the earlier ones. With mayWait, nobody waits for them, so
// they may linger for a response that has others.
func (s *Session) Offer(batches []Batch, mayWait bool) {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	if s.ended != nil {
		return
	}
	s.unsent = append(s.unsent, batches...)
	bytes := 0
	for i := range batches {
		bytes += batches[i].size()
	}
	p := s.server.fetched[s.key] // an open session ends with it
	p.fetcher.offer(p, bytes, mayWait)
}

// Stored returns the end of the broker's log, and why the session has ended, if it has. The broker may then have more.
func (s *Session) Stored() (end int64, err error) {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	return s.stored, s.ended
}

// Close drops the batches that were not sent, and waits until the broker has the others, or the session or ctx has ended.
func (s *Session) Close(ctx context.Context) {
	_ = s.await(ctx, func() bool { // in any case the next session begins where the broker's log ends
		s.unsent = nil
		return s.stored == s.sent
	})
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	s.end(errClosed)
}

// DeleteRecords raises the log start offset of a partition that has a session, which a follower takes only from its leader. It
// reports false for any other partition. Only the session's owner may call it.
func (e *Endpoint) DeleteRecords(ctx context.Context, topic string, index int32, offset int64) (hasSession bool, err error) {
	e.server.mu.Lock()
	s := e.server.byName[partitionName{topic, index}]
	e.server.mu.Unlock()
	if s == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, e.cfg.Broker.RequestTimeout)
	defer cancel()
	if err := s.raiseLogStart(ctx, offset); err != nil {
		return true, fmt.Errorf("delete records of %s/%d below offset %d: %w", topic, index, offset, err)
	}
	return true, nil
}

func (s *Session) raiseLogStart(ctx context.Context, offset int64) error {
	isBeyondEnd := false
	err := s.await(ctx, func() bool {
		isBeyondEnd = !s.open || offset > s.stored // the follower would stop fetching the partition
		if isBeyondEnd {
			return true
		}
		p := s.server.fetched[s.key]
		if p.start < offset && s.logStart < offset {
			s.logStart = offset
			p.fetcher.offer(p, 0, false)
		}
		return p.start >= offset
	})
	if isBeyondEnd {
		return &broker.CodeError{Code: kerr.OffsetOutOfRange.Code}
	}
	return err
}

package sharepartition

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/sharestate"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// session implements proxy.ShareSession.
type session struct {
	m       *Manager
	group   string
	member  string
	shares  map[fsm.TP]*served // in which it may hold locks; nil once it is closed
	entered map[fsm.TP]bool    // partitions that were added with an up-to-date catalog
	waiting *fetch

	// Backoff state for backlogs on other nodes; see backlogWait. Only the session's single request uses it.
	progress int64
	rounds   int // since progress has changed
}

// OpenShareSession implements proxy.ShareGroups.
func (m *Manager) OpenShareSession(group, member string) proxy.ShareSession {
	most := m.requests.GroupConfig(group).MaxSessions()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sessions >= most {
		return nil
	}
	m.sessions++
	return &session{m: m, group: group, member: member, shares: make(map[fsm.TP]*served), entered: make(map[fsm.TP]bool)}
}

func (s *session) LockDuration() time.Duration {
	return s.m.requests.GroupConfig(s.group).Duration(groupconfig.LockDuration)
}

func (s *session) Forget(partition proxy.TopicPartition) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	delete(s.entered, fsm.TP(partition))
}

func (s *session) Close() {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if s.shares == nil {
		return
	}
	if s.waiting != nil {
		s.waiting.finish()
	}
	for _, q := range s.shares {
		q.releaseIf(func(part *stretch) bool { return part.acquiredBy == s })
		q.users--
		q.endIfUnused()
	}
	s.shares = nil
	s.m.sessions--
}

func (s *session) Acknowledge(partition proxy.TopicPartition, acks []proxy.Acknowledgement) <-chan int16 {
	response := make(chan int16, 1)
	r := rulesOf(s.m.requests.GroupConfig(s.group))
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	switch q := s.shares[fsm.TP(partition)]; {
	case q == nil:
		response <- kerr.InvalidRecordState.Code
	case !q.current():
		response <- notLeader
	default:
		q.rules = r
		q.acknowledge(s, acks, func(code int16) { response <- code })
	}
	return response
}

// fetch is one ShareFetch.
type fetch struct {
	session *session
	records int64 // how many it may still get; likewise bytes
	bytes   int
	shares  []*served
	oneNode bool // see proxy.ShareFetch
	done    chan struct{}
	timer   *time.Timer
	due     time.Time // when it fires; zero: it is not set

	takesTurns bool // last delivery attempts must wait for this node's turn; see turns.go
	deliveries []proxy.Delivery
	from       []*served // of each delivery
	failures   []proxy.Delivery
}

func (f *fetch) fail(tp fsm.TP, code int16) {
	f.failures = append(f.failures, proxy.Delivery{Partition: proxy.TopicPartition(tp), Code: code})
}

// endIn shortens the request's wait to at most d. The Manager's lock is held.
func (f *fetch) endIn(d time.Duration) {
	if at := time.Now().Add(d); f.due.IsZero() || at.Before(f.due) {
		f.due = at
		f.timer.Reset(d)
	}
}

// finish ends the wait, if there is one.
func (f *fetch) finish() {
	if f.session.waiting != f {
		return
	}
	for _, q := range f.shares {
		q.waiting = slices.DeleteFunc(q.waiting, func(o *fetch) bool { return o == f })
	}
	f.session.waiting = nil
	close(f.done)
}

// readWait is the minimum wait while the broker is being read for a request. Kafka would read before it responds.
const readWait = 250 * time.Millisecond

func (s *session) Fetch(ctx context.Context, req proxy.ShareFetch) []proxy.Delivery {
	f := &fetch{session: s, records: req.MaxRecords, bytes: req.MaxBytes, oneNode: req.OneNode, done: make(chan struct{}), timer: time.NewTimer(math.MaxInt64)}
	defer f.timer.Stop()
	s.enter(ctx, f, req.Partitions)
	f.takesTurns = s.asksOtherNodes(f)
	for _, q := range f.shares { // the start offset is committed before the first response
		select {
		case <-q.loaded:
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	if s.takeOrWait(f, req.MaxWait) {
		s.await(ctx, f, req.Hurry)
		s.m.mu.Lock()
		f.finish()
		s.m.mu.Unlock()
	}
	s.confirm(ctx, f)
	return append(f.deliveries, f.failures...)
}

// enter resolves a request's share-partitions. Before a partition is added to the session, the local catalog catches up with the
// leader's, so that every acknowledged offset reset or config change applies.
func (s *session) enter(ctx context.Context, f *fetch, partitions []proxy.TopicPartition) {
	m := s.m
	m.mu.Lock()
	current := slices.ContainsFunc(partitions, func(tp proxy.TopicPartition) bool { return !s.has(fsm.TP(tp)) })
	m.mu.Unlock()
	if current {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		current = m.requests.CatalogCurrent(ctx) == nil
	}
	r := rulesOf(m.requests.GroupConfig(s.group))
	m.mu.Lock()
	defer m.mu.Unlock()
	entered := make(map[fsm.TP]bool, len(partitions))
	for _, partition := range partitions {
		tp := fsm.TP(partition)
		code := notLeader
		if s.shares != nil && (current || s.has(tp)) {
			code = s.join(sharestate.Key{Group: s.group, TP: tp}, r)
		}
		entered[tp] = code == 0
		if code != 0 {
			f.fail(tp, code)
			continue
		}
		f.shares = append(f.shares, s.shares[tp])
	}
	s.entered = entered
	s.leaveUnused()
}

// leaveUnused drops the share-partitions that the session no longer reads and has no locks in. The session's memory is accounted
// only by the partitions that it reads.
func (s *session) leaveUnused() {
	for tp, q := range s.shares {
		if _, reads := s.entered[tp]; !reads && !slices.ContainsFunc(q.undone, func(part stretch) bool { return part.acquiredBy == s }) {
			delete(s.shares, tp)
			q.users--
			q.endIfUnused()
		}
	}
}

func (s *session) has(tp fsm.TP) bool { return s.entered[tp] && s.shares != nil && !s.shares[tp].ended }

func (s *session) join(k sharestate.Key, r rules) (code int16) {
	var start consumers.Start
	var known bool
	s.m.node.Catalog().Read(func(g *fsm.Group) { start, known = g.Catalog.Consumers.StartOf(k) })
	if !known {
		return kerr.UnknownTopicOrPartition.Code
	}
	q := s.m.serve(k, start, r)
	if q == nil {
		return notLeader
	}
	if s.shares[k.TP] != q { // any previous instance has ended
		s.shares[k.TP] = q
		q.users++
	}
	return 0
}

// takeOrWait acquires the available records. If there are none, it queues the request and reports true.
func (s *session) takeOrWait(f *fetch, wait time.Duration) bool {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	f.shares = slices.DeleteFunc(f.shares, func(q *served) bool {
		lost := s.shares == nil || !q.current()
		if lost {
			f.fail(q.TP, notLeader)
		} else if f.records > 0 {
			q.acquire(f, f.records)
		}
		return lost
	})
	if len(f.deliveries) > 0 || f.records <= 0 {
		return false
	}
	if wait < readWait && slices.ContainsFunc(f.shares, (*served).awaitsRead) {
		wait = readWait
	}
	if len(f.failures) > 0 {
		wait = min(wait, proxy.ErrorPause)
	}
	if wait > 0 {
		s.waiting = f
		f.endIn(wait)
		for _, q := range f.shares {
			q.waiting = append(q.waiting, f)
		}
	}
	return wait > 0
}

// await returns when the wait of a request is over.
func (s *session) await(ctx context.Context, f *fetch, hurry <-chan struct{}) {
	for {
		var look <-chan time.Time
		if f.oneNode {
			look = time.After(lookEvery)
			s.shortenWait(f)
		}
		select {
		case <-look:
			continue
		case <-f.done:
		case <-f.timer.C:
		case <-hurry:
		case <-ctx.Done():
		}
		return
	}
}

// shortenWait shortens a request's wait if its member has a backlog on another node and no read is in progress here.
func (s *session) shortenWait(f *fetch) {
	if wait, elsewhere := s.backlogWait(); elsewhere {
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		if !slices.ContainsFunc(f.shares, (*served).awaitsRead) {
			f.endIn(wait)
		}
	}
}

// confirm replaces deliveries with an error unless this node still leads: a new leader may have had those records acknowledged.
func (s *session) confirm(ctx context.Context, f *fetch) {
	leads := make(map[uint32]bool)
	for i, q := range f.from {
		g := q.of.group
		if _, asked := leads[g.ID]; !asked {
			leads[g.ID] = s.m.stillLeads(ctx, g)
		}
		s.m.mu.Lock()
		if !leads[g.ID] || !q.inTerm() {
			f.deliveries[i] = proxy.Delivery{Partition: f.deliveries[i].Partition, Code: notLeader}
			if !watch.Closed(ctx.Done()) { // else only the client is gone, and Close follows
				q.end()
			}
		}
		s.m.mu.Unlock()
	}
}

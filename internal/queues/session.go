package queues

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/queue"
	"lockstep/internal/groupconfig"
	"lockstep/internal/watch"
	"lockstep/proxy"
)

// session implements proxy.ShareSession.
type session struct {
	m       *Queues
	group   string
	queues  map[fsm.TP]*served // in which it may hold locks; nil once it is closed
	entered map[fsm.TP]bool    // the catalog was current when the partition came
	waiting *fetch
}

// OpenShareSession implements proxy.ShareGroups.
func (m *Queues) OpenShareSession(group string) proxy.ShareSession {
	most := m.requests.GroupConfig(group).MaxSessions()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sessions >= most {
		return nil
	}
	m.sessions++
	return &session{m: m, group: group, queues: make(map[fsm.TP]*served), entered: make(map[fsm.TP]bool)}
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
	if s.queues == nil {
		return
	}
	if s.waiting != nil {
		s.waiting.finish()
	}
	for _, q := range s.queues {
		q.releaseIf(func(part *stretch) bool { return part.holder == s })
		q.users--
		q.endIfUnused()
	}
	s.queues = nil
	s.m.sessions--
}

func (s *session) Acknowledge(partition proxy.TopicPartition, acks []proxy.Acknowledgement) <-chan int16 {
	answer, r := make(chan int16, 1), rulesOf(s.m.requests.GroupConfig(s.group))
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	switch q := s.queues[fsm.TP(partition)]; {
	case q == nil:
		answer <- kerr.InvalidRecordState.Code
	case !q.current():
		answer <- notLeader
	default:
		q.rules = r
		q.acknowledge(s, acks, func(code int16) { answer <- code })
	}
	return answer
}

// fetch is one ShareFetch.
type fetch struct {
	session *session
	records int64 // that it may still get, like bytes
	bytes   int
	queues  []*served
	done    chan struct{}

	deliveries []proxy.Delivery
	from       []*served // of each delivery
	failures   []proxy.Delivery
}

func (f *fetch) fail(tp fsm.TP, code int16) {
	f.failures = append(f.failures, proxy.Delivery{Partition: proxy.TopicPartition(tp), Code: code})
}

// finish ends the wait, if there is one.
func (f *fetch) finish() {
	if f.session.waiting != f {
		return
	}
	for _, q := range f.queues {
		q.waiting = slices.DeleteFunc(q.waiting, func(o *fetch) bool { return o == f })
	}
	f.session.waiting = nil
	close(f.done)
}

// readWait is how long a request without a wait of its own waits for records that the broker has. Kafka would
// read them before it answers.
const readWait = 250 * time.Millisecond

func (s *session) Fetch(ctx context.Context, req proxy.ShareFetch) []proxy.Delivery {
	f := &fetch{session: s, records: req.MaxRecords, bytes: req.MaxBytes, done: make(chan struct{})}
	s.enter(ctx, f, req.Partitions)
	for _, q := range f.queues { // a queue's start is committed before its first answer
		select {
		case <-q.loaded:
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	if wait := s.takeOrWait(f, req.MaxWait); wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-f.done:
		case <-timer.C:
		case <-req.Hurry:
		case <-ctx.Done():
		}
		s.m.mu.Lock()
		f.finish()
		s.m.mu.Unlock()
	}
	s.confirm(ctx, f)
	return append(f.deliveries, f.failures...)
}

// enter finds the queues of a request. Before a partition enters the session the catalog is made current,
// so that a reset or a config is in force once it was answered.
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
	for _, partition := range partitions {
		tp, code := fsm.TP(partition), notLeader
		if s.queues != nil && (current || s.has(tp)) {
			code = s.attach(queue.Key{Group: s.group, TP: tp}, r)
		}
		if s.entered[tp] = code == 0; code != 0 {
			f.fail(tp, code)
			continue
		}
		f.queues = append(f.queues, s.queues[tp])
	}
}

func (s *session) has(tp fsm.TP) bool { return s.entered[tp] && s.queues != nil && !s.queues[tp].ended }

func (s *session) attach(k queue.Key, r rules) (code int16) {
	var start consumers.Start
	var known bool
	if s.m.node.Catalog().Read(func(g *fsm.Group) { start, known = g.Catalog.Consumers.StartOf(k) }); !known {
		return kerr.UnknownTopicOrPartition.Code
	}
	q := s.m.serve(k, start, r)
	if q == nil {
		return notLeader
	}
	if s.queues[k.TP] != q { // the one before has ended
		s.queues[k.TP] = q
		q.users++
	}
	return 0
}

// takeOrWait acquires what is available. If nothing is, it has the request wait, and returns for how long.
func (s *session) takeOrWait(f *fetch, wait time.Duration) time.Duration {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	f.queues = slices.DeleteFunc(f.queues, func(q *served) bool {
		lost := s.queues == nil || !q.current()
		if lost {
			f.fail(q.TP, notLeader)
		} else if f.records > 0 {
			q.acquire(f, f.records)
		}
		return lost
	})
	if len(f.deliveries) > 0 || f.records <= 0 {
		return 0
	}
	if wait < readWait && slices.ContainsFunc(f.queues, (*served).awaitsRead) {
		wait = readWait
	}
	if len(f.failures) > 0 {
		wait = min(wait, proxy.ErrorPause)
	}
	if wait > 0 {
		s.waiting = f
		for _, q := range f.queues {
			q.waiting = append(q.waiting, f)
		}
	}
	return wait
}

// confirm takes deliveries back unless this node is known to lead. Another leader may have confirmed their
// acknowledgements.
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

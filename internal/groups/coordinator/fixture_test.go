package coordinator

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

var testSettings = Settings{MinSession: 6 * time.Second, MaxSession: 30 * time.Minute, InitialDelay: 3 * time.Second, MaxSize: 3,
	ConsumerSession: 45 * time.Second, ConsumerHeartbeat: 5 * time.Second, ConsumerMaxSize: 3, MaxEntryBytes: 256 << 10, MaxAssignedPartitions: 1 << 20}

// fixture is a catalog with a coordinator. It runs on synctest's clock.
type fixture struct {
	t        *testing.T
	current  atomic.Pointer[Coordinator]
	settings atomic.Pointer[Settings]
	logged   strings.Builder // guarded by the coordinator's lock

	mu      sync.Mutex // guards the following fields
	catalog *fsm.Group
	term    uint64
	entries int
	held    []func() // proposals that the log holds back
	hold    bool
}

// withFixture runs a test with one topic, orders, which has three partitions.
func withFixture(t *testing.T, test func(w *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		w := &fixture{t: t, catalog: fsm.NewGroup(fsm.CatalogGroup)}
		w.settings.Store(&testSettings)
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "orders", Partitions: 3, Groups: 1}))
		w.catalog.Catalog.FeatureLevel, w.catalog.Catalog.TopicSeed = fsm.ConsumerProtocolLevel, 1
		w.failOver()
		defer func() { w.coordinator().Close() }()
		test(w)
	})
}

func (w *fixture) coordinator() *Coordinator { return w.current.Load() }

// failOver replaces the coordinator by another node's.
func (w *fixture) failOver() {
	w.t.Helper()
	if c := w.coordinator(); c != nil {
		c.Close()
	}
	w.mu.Lock()
	w.term++
	w.held, w.hold = nil, false
	committed := make(map[string]Committed)
	for name, g := range w.catalog.Catalog.Consumers.Groups {
		if g.Generation != nil || g.Members != nil || g.LastMemberMs != 0 {
			committed[name] = Committed{g.Generation, g.Members, g.UpdateType()}
		}
	}
	w.mu.Unlock()
	c, err := New(w.term, committed, func() Settings { return *w.settings.Load() }, &testLog{w, w.term}, hclog.New(&hclog.LoggerOptions{Output: &w.logged}))
	if err != nil {
		w.t.Fatal(err)
	}
	w.current.Store(c)
}

func (w *fixture) apply(cmd fsm.Command) fsm.Result {
	if cmd.Size() > testSettings.MaxEntryBytes {
		w.t.Errorf("a command of kind %d has %d bytes", cmd.Kind, cmd.Size())
	}
	r, err := w.catalog.ApplyInTerm(w.term, w.catalog.Index+1, fsm.EncodeEntry(0, []fsm.Command{cmd}))
	if err != nil {
		w.t.Error(err)
		return fsm.Result{Verdict: fsm.Rejected}
	}
	w.entries++
	return r[0]
}

// testLog is the log as the leader of one term sees it.
type testLog struct {
	w    *fixture
	term uint64
}

var errDeposed = errors.New("deposed")

func (l *testLog) Propose(cmd fsm.Command, done func(fsm.Result, error)) {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	take := func() {
		if l.term != l.w.term {
			go done(fsm.Result{}, errDeposed)
			return
		}
		r := l.w.apply(cmd)
		go done(r, nil)
	}
	if l.w.hold {
		l.w.held = append(l.w.held, take)
		return
	}
	take()
}

func (l *testLog) Committed(group string) map[fsm.TP]int64 {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	offsets := make(map[fsm.TP]int64)
	if g := l.w.catalog.Catalog.Consumers.Groups[group]; g != nil {
		for tp, o := range g.Offsets {
			offsets[tp] = o.Offset
		}
	}
	return offsets
}

func (l *testLog) Read(f func(*fsm.Group)) {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	f(l.w.catalog)
}

func (l *testLog) HasGroup(group string) bool {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	return l.w.catalog.Catalog.Consumers.Groups[group] != nil
}

func (l *testLog) ConfirmLeadership(done func(error)) {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	if l.term != l.w.term {
		go done(errDeposed)
		return
	}
	go done(nil)
}

// holdLog holds back all proposals until release is called.
func (w *fixture) holdLog() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hold = true
}

func (w *fixture) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, take := range w.held {
		take()
	}
	w.held, w.hold = nil, false
}

func (w *fixture) written() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.entries
}

// consumer is a client's side of a member.
type consumer struct {
	w          *fixture
	id         string
	instance   *string
	generation int32
	protocols  []string
	topics     []string

	joins chan *kmsg.JoinGroupResponse
	syncs chan *kmsg.SyncGroupResponse
	told  *kmsg.JoinGroupResponse
	has   string // its assignment
}

func (w *fixture) consumer(instance string) *consumer {
	m := &consumer{w: w, protocols: []string{"range"}, topics: []string{"orders"}}
	if instance != "" {
		m.instance = &instance
	}
	return m
}

func (m *consumer) request() *kmsg.JoinGroupRequest {
	r := kmsg.NewPtrJoinGroupRequest()
	r.Version, r.Group, r.MemberID, r.InstanceID, r.ProtocolType = 9, "g", m.id, m.instance, "consumer"
	r.SessionTimeoutMillis, r.RebalanceTimeoutMillis = 10_000, 20_000
	s := kmsg.ConsumerMemberMetadata{Topics: m.topics}
	for _, p := range m.protocols {
		r.Protocols = append(r.Protocols, kmsg.JoinGroupRequestProtocol{Name: p, Metadata: s.AppendTo(nil)})
	}
	return r
}

// join sends a JoinGroup; joined awaits the response.
func (m *consumer) join() {
	m.joins = make(chan *kmsg.JoinGroupResponse, 1)
	answers := m.joins
	m.w.coordinator().Join(m.request(), Client{ID: "app", Host: "/127.0.0.1"}, func(r *kmsg.JoinGroupResponse) { answers <- r })
}

func (m *consumer) joined() int16 {
	m.told = <-m.joins
	if m.told.ErrorCode == codeNone || m.told.ErrorCode == kerr.MemberIDRequired.Code {
		m.id, m.generation = m.told.MemberID, m.told.Generation
	}
	return m.told.ErrorCode
}

// joinWithNewID sends the first JoinGroup, and then joins with the member id that it gets.
func (m *consumer) joinWithNewID() {
	known := m.id != ""
	m.join()
	synctest.Wait()
	if !known && len(m.joins) == 1 && m.joined() == kerr.MemberIDRequired.Code {
		m.join()
	}
}

// sync sends a SyncGroup, with assignments if it is the leader's.
func (m *consumer) sync() {
	r := kmsg.NewPtrSyncGroupRequest()
	r.Version, r.Group, r.MemberID, r.InstanceID, r.Generation = 5, "g", m.id, m.instance, m.generation
	r.ProtocolType, r.Protocol = m.told.ProtocolType, m.told.Protocol
	for _, o := range m.told.Members {
		r.GroupAssignment = append(r.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
			MemberID: o.MemberID, MemberAssignment: []byte("for " + o.MemberID)})
	}
	m.syncs = make(chan *kmsg.SyncGroupResponse, 1)
	answers := m.syncs
	m.w.coordinator().Sync(r, func(r *kmsg.SyncGroupResponse) { answers <- r })
}

func (m *consumer) synced() int16 {
	r := <-m.syncs
	m.has = string(r.MemberAssignment)
	return r.ErrorCode
}

func (m *consumer) heartbeat() int16 {
	r := kmsg.NewPtrHeartbeatRequest()
	r.Group, r.MemberID, r.InstanceID, r.Generation = "g", m.id, m.instance, m.generation
	return m.w.coordinator().Heartbeat(r)
}

func (m *consumer) commit(offset int64) (code int16) {
	done := make(chan int16, 1)
	m.w.coordinator().Commit(Committer{MemberID: m.id, Instance: m.instance, Generation: m.generation, Version: 8},
		consumers.OffsetCommit{Group: "g", RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: fsm.TP{Topic: 1}, Offset: offset}}},
		func(code int16, codes []int16) { done <- max(code, slices.Max(append(codes, 0))) })
	return <-done
}

// settle lets members join and sync until the consumer group is stable.
func (w *fixture) settle(members ...*consumer) {
	w.t.Helper()
	for _, m := range members {
		m.joinWithNewID()
	}
	for _, m := range members {
		if code := m.joined(); code != codeNone {
			w.t.Fatalf("JoinGroup of %s: code %d", m.id, code)
		}
	}
	for _, m := range members {
		m.sync()
	}
	for _, m := range members {
		if code := m.synced(); code != codeNone || m.has != "for "+m.id {
			w.t.Fatalf("SyncGroup of %s: code %d, %q", m.id, code, m.has)
		}
	}
}

// state returns the consumer group's state and its members, sorted.
func (w *fixture) state() string {
	d, ok := w.coordinator().Describe("g")
	if !ok {
		return "none"
	}
	ids := []string{d.State}
	for _, m := range d.Members {
		ids = append(ids, m.MemberID)
	}
	return strings.Join(ids, " ")
}

// leave sends a LeaveGroup and returns the member's code.
func (w *fixture) leave(m *consumer) int16 {
	r := kmsg.NewPtrLeaveGroupRequest()
	r.Version, r.Group = 5, "g"
	r.Members = []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.instance}}
	answers := make(chan *kmsg.LeaveGroupResponse, 1)
	w.coordinator().Leave(r, func(r *kmsg.LeaveGroupResponse) { answers <- r })
	answer := <-answers
	if answer.ErrorCode != 0 {
		return answer.ErrorCode
	}
	return answer.Members[0].ErrorCode
}

// advanceClock advances synctest's time.
func advanceClock(d time.Duration) { <-time.After(d) }

func (w *fixture) members() []kmsg.DescribeGroupsResponseGroupMember {
	d, _ := w.coordinator().Describe("g")
	return d.Members
}

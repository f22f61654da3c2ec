package coordinator

import (
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// FuzzRequests sends well-formed requests with unusual values. All consumer groups share the
// coordinator and the log. So no request may end the coordinator, or lead to a command or a
// snapshot that a node cannot read. Every request gets one response.
func FuzzRequests(f *testing.F) {
	seeds := byte(100)
	if testing.Short() {
		seeds = 10
	}

	for seed := range seeds {
		choices := make([]byte, 1500)
		_, _ = rand.NewChaCha8([32]byte{seed}).Read(choices)
		f.Add(choices)
	}
	f.Fuzz(func(t *testing.T, choices []byte) {
		withFixture(t, func(w *fixture) {
			w.catalog.Catalog.FeatureLevel = fsm.StreamsLevel
			w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "log", Partitions: 3, Groups: 1}))
			s := &fuzzClient{w: w, choices: choices}
			for len(s.choices) > 0 && !t.Failed() {
				oneOf(s, s.join, s.join, s.join, s.sync, s.sendHeartbeat, s.sendHeartbeat, s.streamsHeartbeat, s.streamsHeartbeat, s.commit, s.leave, s.delete, s.wait, s.wait, w.failOver)()
				synctest.Wait()
				w.expectUsable()
				w.expectTotals()
			}
			w.coordinator().Close()
			if n := s.unanswered.Load(); n != 0 {
				t.Errorf("%d more requests than answers", n)
			}
		})
	})
}

// expectUsable checks that the coordinator still runs, and that a snapshot can be decoded.
func (w *fixture) expectUsable() {
	w.t.Helper()
	select {
	case <-w.coordinator().Ended():
		w.t.Error("the coordinator of all consumer groups has ended")
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, err := fsm.DecodeGroup(w.catalog.Encode()); err != nil {
		w.t.Error(err)
	}
}

// expectTotals checks the groups' running totals against their members.
func (w *fixture) expectTotals() {
	w.t.Helper()
	c := w.coordinator()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.groups {
		bytes, joined := 0, 0
		for _, m := range g.memberList {
			bytes += memberBytes(&m.GroupMember)
			if m.awaitingJoin != nil {
				joined++
			}
		}
		if bytes != g.totals.bytes || joined != g.totals.awaitingJoin || len(g.memberList) != len(g.members) {
			w.t.Errorf("%d of %d members have %d bytes and %d joins, but the sums are %d and %d", len(g.memberList), len(g.members), bytes, joined, g.totals.bytes, g.totals.awaitingJoin)
		}
	}
}

// fuzzClient builds requests from the fuzzer's input.
type fuzzClient struct {
	w          *fixture
	choices    []byte
	unanswered atomic.Int64

	mu   sync.Mutex // guards told
	told [3]identity
}

// identity is what the coordinator last told a member.
type identity struct {
	id    string
	epoch int32 // or generation
}

func oneOf[T any](s *fuzzClient, values ...T) T {
	if len(s.choices) == 0 {
		return values[0]
	}
	v := values[int(s.choices[0])%len(values)]
	s.choices = s.choices[1:]
	return v
}

// mostly returns the usual value seven times in eight, so that groups reach their later states.
func mostly[T any](s *fuzzClient, usual T, others ...T) T {
	return oneOf(s, usual, usual, usual, usual, usual, usual, usual, oneOf(s, others...))
}

var longestText = strings.Repeat("x", math.MaxInt16)

func (s *fuzzClient) text(usual string) string {
	return mostly(s, usual, "", "\xff", "other", longestText)
}

func (s *fuzzClient) number(usual int32) int32 {
	return mostly(s, usual, 0, 1, -1, -2, math.MinInt32, math.MaxInt32)
}

func (s *fuzzClient) bytes() []byte {
	return make([]byte, mostly(s, 10, 0, testSettings.MaxEntryBytes/2, testSettings.MaxEntryBytes))
}

func (s *fuzzClient) group(usual string) string {
	return mostly(s, usual, "", "g", "e", "s", longestText, longestText+"x")
}

func (s *fuzzClient) instance() *string { return oneOf(s, nil, nil, new(s.text("static"))) }

// member picks the sender of a request. The caller passes the identity from the response to answered.
func (s *fuzzClient) member() (m identity, answered func(identity)) {
	i := oneOf(s, 0, 1, 2)
	s.unanswered.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	return identity{s.text(s.told[i].id), s.number(s.told[i].epoch)}, func(next identity) {
		s.unanswered.Add(-1)
		if len(next.id) > math.MaxInt16 {
			s.w.t.Errorf("a member id of %d bytes fits into no answer", len(next.id))
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.told[i] = next
	}
}

func (s *fuzzClient) join() {
	m, answered := s.member()
	r := &kmsg.JoinGroupRequest{Version: oneOf[int16](s, 0, 3, 9), Group: s.group("g"), MemberID: oneOf(s, m.id, ""), InstanceID: s.instance(),
		ProtocolType: s.text("consumer"), SessionTimeoutMillis: s.number(30_000), RebalanceTimeoutMillis: s.number(3_000)}
	for range mostly(s, 1, 0, 2) {
		r.Protocols = append(r.Protocols, kmsg.JoinGroupRequestProtocol{Name: s.text("range"), Metadata: s.bytes()})
	}
	s.w.coordinator().Join(r, Client{ID: s.text("app")}, func(r *kmsg.JoinGroupResponse) { answered(identity{r.MemberID, r.Generation}) })
}

func (s *fuzzClient) sync() {
	m, answered := s.member()
	r := &kmsg.SyncGroupRequest{Version: 3, Group: s.group("g"), MemberID: m.id, Generation: m.epoch}
	for _, o := range s.w.members() {
		r.GroupAssignment = append(r.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: s.text(o.MemberID), MemberAssignment: s.bytes()})
	}
	s.w.coordinator().Sync(r, func(*kmsg.SyncGroupResponse) { answered(m) })
}

func (s *fuzzClient) sendHeartbeat() {
	m, answered := s.member()
	r := &kmsg.ConsumerGroupHeartbeatRequest{Version: oneOf[int16](s, 0, 1), Group: s.group("e"), MemberID: m.id, MemberEpoch: m.epoch,
		InstanceID: s.instance(), RebalanceTimeoutMillis: s.number(3_000), SubscribedTopicNames: []string{s.text("orders"), string(s.bytes())},
		SubscribedTopicRegex: mostly(s, nil, new(".*"), new(""), new("(")),
		Topics:               oneOf(s, []kmsg.ConsumerGroupHeartbeatRequestTopic{}, nil)}
	h := &ModernHeartbeat{ConsumerGroupHeartbeatRequest: r, Respond: func(r *kmsg.ConsumerGroupHeartbeatResponse) {
		if r.MemberID != nil {
			m.id = *r.MemberID
		}
		answered(identity{m.id, r.MemberEpoch})
	}}
	if c := s.w.coordinator(); c.MatchPattern(h) {
		c.ModernHeartbeat(h)
	}
}

func (s *fuzzClient) commit() {
	m, answered := s.member()
	commit := consumers.OffsetCommit{Group: s.group(oneOf(s, "g", "e", "s")), RetentionMs: oneOf[int64](s, -1, 0, math.MaxInt64),
		Offsets: []consumers.OffsetToCommit{{TP: fsm.TP{Topic: 1}, Offset: int64(s.number(7)), Metadata: string(s.bytes())}}}
	s.w.coordinator().Commit(Committer{MemberID: m.id, Generation: m.epoch, Version: 9}, commit, func(int16, []int16) { answered(m) })
}

func (s *fuzzClient) leave() {
	m, answered := s.member()
	r := &kmsg.LeaveGroupRequest{Version: 5, Group: s.group("g"), Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: s.instance()}}}
	s.w.coordinator().Leave(r, func(*kmsg.LeaveGroupResponse) { answered(identity{}) })
}

func (s *fuzzClient) delete() {
	m, answered := s.member()
	s.w.coordinator().Delete(s.group("g"), func(int16) { answered(m) })
}

func (s *fuzzClient) wait() { advanceClock(mostly(s, 4*time.Second, time.Minute)) }

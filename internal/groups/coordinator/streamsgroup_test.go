package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// enableStreams enables streams groups, and gives group g one standby. It also creates the changelog topic if asked to.
func (w *fixture) enableStreams(changelog bool) {
	w.upgrade()
	w.catalog.Catalog.FeatureLevel = fsm.StreamsLevel
	w.apply(fsm.Control(fsm.KindAlterGroupConfig, consumers.GroupConfig{Group: []byte("g"), Set: map[string]string{"streams.num.standby.replicas": "1"}}))
	if changelog {
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "log", Partitions: 3, Groups: 1}))
	}
}

func topologyOf(source string) *kmsg.StreamsGroupHeartbeatRequestTopology {
	return &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
		{SubtopologyID: "0", SourceTopics: strings.Fields(source), StateChangelogTopics: []kmsg.TopicInfo{{Topic: "log"}}}}}
}

// streamThread behaves like Java's stream thread: it reports its tasks when they have changed, and after a failure.
type streamThread struct {
	w           *fixture
	id, process string
	instance    *string
	port        uint16
	source      string
	epoch       int32
	endpoints   int32
	shutdown    bool

	runs, told kmsg.StreamsAssignment
	reported   bool
	missing    []kmsg.CreateTopicsRequestTopic
}

func (w *fixture) thread(id string) *streamThread {
	return &streamThread{w: w, id: id, process: id[:1], source: "orders", endpoints: -1}
}

func (m *streamThread) send() *kmsg.StreamsGroupHeartbeatResponse {
	req := &kmsg.StreamsGroupHeartbeatRequest{Group: "g", MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: -1,
		InstanceID: m.instance, EndpointInformationEpoch: m.endpoints, ShutdownApplication: m.shutdown}
	if m.epoch == joinEpoch {
		req.Topology, req.RebalanceTimeoutMillis, req.ProcessID = topologyOf(m.source), 300_000, &m.process
		req.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: m.process, Port: m.port}
	}
	if none := []kmsg.TaskIDs{}; !m.reported || m.epoch == joinEpoch {
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = append(none, m.runs.ActiveTasks...), append(none, m.runs.StandbyTasks...), none
	}
	m.reported = false
	answers := make(chan *kmsg.StreamsGroupHeartbeatResponse, 1)
	m.w.coordinator().StreamsHeartbeat(req, Client{}, func(r *kmsg.StreamsGroupHeartbeatResponse, missing []kmsg.CreateTopicsRequestTopic) {
		m.missing = missing
		answers <- r
	})
	return <-answers
}

// sendHeartbeat returns the error of a heartbeat, or its statuses.
func (m *streamThread) sendHeartbeat() string {
	r := m.send()
	if r.ErrorCode != 0 {
		m.epoch, m.runs, m.told = joinEpoch, kmsg.StreamsAssignment{}, kmsg.StreamsAssignment{}
		return kerr.TypedErrorForCode(r.ErrorCode).Message
	}
	if m.epoch, m.endpoints, m.reported = r.MemberEpoch, r.EndpointInformationEpoch, true; r.ActiveTasks != nil {
		m.told = kmsg.StreamsAssignment{ActiveTasks: r.ActiveTasks, StandbyTasks: r.StandbyTasks}
	}
	var codes []int8
	for _, s := range r.Status {
		codes = append(codes, s.StatusCode)
	}
	return fmt.Sprint(codes)
}

func (m *streamThread) expectStatus(want string) {
	m.w.t.Helper()
	if got := m.sendHeartbeat(); got != want {
		m.w.t.Fatalf("%s hears %s, want %s", m.id, got, want)
	}
}

func (m *streamThread) applyAssignment() {
	if fmt.Sprint(m.runs) != fmt.Sprint(m.told) {
		m.runs, m.reported = m.told, false
	}
}

func (m *streamThread) leave() {
	m.epoch = leaveEpoch
	m.sendHeartbeat()
}

func (w *fixture) settleStreams(threads ...*streamThread) {
	w.t.Helper()
	for range 8 {
		for _, m := range threads {
			m.sendHeartbeat()
			m.applyAssignment()
		}
		advanceClock(time.Second)
	}
	if d, _ := w.coordinator().DescribeStreams("g"); d.State != "Stable" || len(d.Members) != len(threads) {
		w.t.Fatalf("%d threads have not settled: %+v", len(threads), d)
	}
}

func partitionsOf(tasks []kmsg.TaskIDs) []int32 {
	if len(tasks) == 0 {
		return nil
	}
	return tasks[0].Partitions
}

// expectNoTaskTwice checks both the tasks that the threads run and those assigned to them. It returns the number of active tasks.
func expectNoTaskTwice(t *testing.T, threads []*streamThread) (active int) {
	t.Helper()
	holders := make(map[string]string)
	hold := func(m *streamThread, where string, tasks []kmsg.TaskIDs) {
		for _, n := range partitionsOf(tasks) {
			key := fmt.Sprint("task ", n, where)
			if other := holders[key]; other != "" && other != m.id {
				t.Fatalf("%s and %s have %s", other, m.id, key)
			}
			holders[key] = m.id
		}
	}
	for _, m := range threads {
		for _, a := range []kmsg.StreamsAssignment{m.runs, m.told} {
			hold(m, " as active", a.ActiveTasks)
			hold(m, " in "+m.process, a.ActiveTasks)
			hold(m, " in "+m.process, a.StandbyTasks)
		}
		active += len(partitionsOf(m.runs.ActiveTasks))
	}
	return active
}

// Threads join, leave and are slow to apply their assignments, responses are lost, and the coordinator changes.
func TestNoTaskHasTwoOwnersAtAnyMoment(t *testing.T) {
	for seed := range uint64(40) {
		withFixture(t, func(w *fixture) {
			w.enableStreams(true)
			rng, threads := rand.New(rand.NewPCG(seed, 62)), []*streamThread{w.thread("a")}
			for step := range 200 {
				i := rng.IntN(len(threads))
				switch n := rng.IntN(20); {
				case n == 0 && len(threads) < 6:
					threads = append(threads, w.thread(fmt.Sprint("abc"[rng.IntN(3):][:1], step)))
				case n == 1 && len(threads) > 1:
					threads[i].leave()
					threads = slices.Delete(threads, i, i+1)
				case n == 2:
					w.failOver()
				case n < 5:
					threads[i].send()
				case n < 10:
					threads[i].applyAssignment()
				default:
					threads[i].sendHeartbeat()
					advanceClock(200 * time.Millisecond)
				}
				expectNoTaskTwice(t, threads)
			}
			w.settleStreams(threads...)
			if expectNoTaskTwice(t, threads) != 3 {
				t.Fatalf("seed %d: a task has no owner in the end", seed)
			}
			w.expectUsable()
		})
	}
}

func TestStreamsGroupWaitsForItsTopics(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.enableStreams(false)
		a, b, changed := w.thread("a"), w.thread("b"), w.thread("c")
		a.expectStatus("[5 3]")
		if len(a.missing) != 1 || a.missing[0].Topic != "log" || a.missing[0].NumPartitions != 3 || w.coordinator().List()[0].GroupState != "NotReady" {
			t.Fatalf("%+v, %+v", a.missing, w.coordinator().List())
		}
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "log", Partitions: 3, Groups: 1}))
		w.settleStreams(a, b)
		if n := len(partitionsOf(a.runs.StandbyTasks)) + len(partitionsOf(b.runs.StandbyTasks)); n != 3 {
			t.Errorf("%d standby tasks", n)
		}

		w.failOver()
		written := w.written()
		if r := a.send(); r.ErrorCode != 0 || r.MemberEpoch != a.epoch || r.PartitionsByUserEndpoint != nil || w.written() != written {
			t.Errorf("the next coordinator writes %d entries, and says %+v", w.written()-written, r)
		}
		changed.source = "log"
		changed.expectStatus("INVALID_REQUEST")

		w.apply(fsm.Control(fsm.KindAlterGroupConfig, consumers.AlterConfig{Group: []byte("g"), Deleted: []string{"streams.num.standby.replicas"}}))
		w.settleStreams(a, b)
		if len(a.runs.StandbyTasks)+len(b.runs.StandbyTasks) > 0 {
			t.Error("the standby tasks outlast their config")
		}
		w.apply(fsm.Control(fsm.KindCreatePartitions, fsm.CreatePartitions{Topic: 1, Total: 4, Groups: 1}))
		a.expectStatus("[2]")
	})
}

func TestShutdownLastsUntilAllHaveLeft(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.enableStreams(true)
		a, b := w.thread("a"), w.thread("b")
		w.settleStreams(a, b)
		a.shutdown = true
		a.leave()
		w.failOver()
		b.expectStatus("[4]")
		b.leave()
		w.thread("c").expectStatus("[5]")
	})
}

func TestStreamsMemberCommitsOwnedTasksWithAnOlderEpoch(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.enableStreams(true)
		a, b := w.thread("a"), w.thread("b")
		w.settleStreams(a)
		old := a.epoch
		w.settleStreams(a, b)
		for n := range int32(3) {
			done, want := make(chan int16, 1), kerr.StaleMemberEpoch.Code
			if slices.Contains(partitionsOf(a.runs.ActiveTasks), n) {
				want = 0
			}
			w.coordinator().Commit(Committer{MemberID: "a", Generation: old, Version: 9},
				consumers.OffsetCommit{Group: "g", RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: fsm.TP{Topic: 1, Partition: n}}}},
				func(code int16, codes []int16) { done <- slices.Max(append(codes, code)) })
			if code := <-done; code != want {
				t.Errorf("partition %d: code %d, want %d", n, code, want)
			}
		}
		read := make(chan map[string]bool, 1)
		w.coordinator().DeleteOffsets("g", []TopicPartitions{{"orders", []fsm.TP{{Topic: 1}}}}, func(_ int16, subscribed map[string]bool) { read <- subscribed })
		if !(<-read)["orders"] {
			t.Error("the offsets of a source topic can be deleted")
		}
	})
}

func TestStoppedGroupChangesBetweenClassicAndStreams(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.enableStreams(true)
		classic, a := w.consumer(""), w.thread("a")
		w.settle(classic)
		classic.commit(7)
		a.expectStatus("GROUP_ID_NOT_FOUND")
		w.leave(classic)
		advanceClock(time.Second)
		for i := range 8 { // the protocol limits each name to 32 KiB
			a.source += fmt.Sprint(" ", i, strings.Repeat("x", testSettings.MaxEntryBytes/8-20))
		}
		a.expectStatus("GROUP_MAX_SIZE_REACHED")
		if w.coordinator().List()[0].GroupType != "classic" {
			t.Error("a member that was refused has changed the type")
		}
		a.source = "orders"
		w.settleStreams(a)
		classic = w.consumer("")
		classic.join()
		if classic.joined() != kerr.InconsistentGroupProtocol.Code || w.state() != "Dead" {
			t.Errorf("a classic member beside a streams member: %+v", classic.told)
		}
		a.leave()
		if code := (&modernClient{w: w, id: "e", topics: []string{"orders"}}).sendHeartbeat(true).ErrorCode; code != kerr.GroupIDNotFound.Code {
			t.Errorf("a member of the consumer protocol: code %d", code)
		}
		w.settle(classic)
		if g := w.catalog.Catalog.Consumers.Groups["g"]; g.Members != nil || g.Offsets[fsm.TP{Topic: 1}].Offset != 7 {
			t.Errorf("the catalog has %+v", g)
		}
	})
}

func (s *fuzzClient) streamsHeartbeat() {
	m, answered := s.member()
	none := []kmsg.TaskIDs{}
	r := &kmsg.StreamsGroupHeartbeatRequest{Group: s.group("s"), MemberID: oneOf(s, m.id, "a", "b"), MemberEpoch: oneOf(s, m.epoch, 0), RebalanceTimeoutMillis: s.number(3_000),
		ActiveTasks: mostly(s, none, nil, []kmsg.TaskIDs{{SubtopologyID: s.text("0"), Partitions: []int32{s.number(1)}}}), StandbyTasks: none, WarmupTasks: none,
		ProcessID: new(s.text("p")), UserEndpoint: &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: s.text("h")},
		ClientTags: []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: string(s.bytes())}}, ShutdownApplication: mostly(s, false, true)}
	r.InstanceID = mostly(s, nil, new("static"))
	if r.MemberEpoch == joinEpoch {
		r.Topology = topologyOf(s.text("orders"))
		r.Topology.Epoch = s.number(0)
	}
	s.w.coordinator().StreamsHeartbeat(r, Client{}, func(r *kmsg.StreamsGroupHeartbeatResponse, _ []kmsg.CreateTopicsRequestTopic) {
		answered(identity{r.MemberID, r.MemberEpoch})
	})
	s.w.coordinator().DescribeStreams(r.Group)
}

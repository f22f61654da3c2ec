package inventory

import (
	"encoding/json"
	"fmt"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/codec"
	"lockstep/fsm/consumers"
	"lockstep/internal/backup"
	"lockstep/proxy"
)

// healthy returns the topics t1, t2 and so on. Node 1 leads all, and every log has the offsets from 10 to 100.
func healthy(topics uint64, partitions int32) *facts {
	leader := report{Broker: brokerSizes{Sizes: Sizes{}}, Rates: rates{}, Coordinates: true}
	f := &facts{topics: map[string]*fsm.CatalogTopic{}, groups: map[string]*storedGroup{}, logs: map[fsm.TP]backup.Log{},
		view: &proxy.View{Coordinator: 1}, leaders: []int32{1}, reports: map[int32]response{1: {report: leader}},
		replicas: func(uint32, fsm.TP) (all, complete []int32) { return []int32{1, 2}, []int32{1, 2} }}

	for id := uint64(1); id <= topics; id++ {
		name := fmt.Sprint("t", id)
		shown := &proxy.Topic{ID: id, Name: name}
		f.view.Topics.Put(shown)
		f.topics[name] = &fsm.CatalogTopic{ID: id, Name: name, Opened: partitions, Groups: make([]uint32, partitions)}
		leader.Broker.Sizes[name] = map[int32]int64{}
		leader.Rates[id] = map[int32]float64{}

		for p := range partitions {
			shown.Partitions = append(shown.Partitions, proxy.Partition{Leader: 1})
			f.logs[fsm.TP{Topic: id, Partition: p}] = backup.Log{Start: 10, End: 100}
			leader.Broker.Sizes[name][p] = 1000
			leader.Rates[id][p] = 0.1
		}
	}
	return f
}

func ofT1(p int32) fsm.TP { return fsm.TP{Topic: 1, Partition: p} }

func groupHas(t *testing.T, f *facts, g *storedGroup, parts ...string) {
	t.Helper()
	f.groups["g"] = g
	d, err := newSnapshot(f).Group("g")
	if err != nil {
		t.Fatal(err)
	}
	hasJSON(t, d, parts...)
}

func TestASumWithAnUnknownTermIsUnknown(t *testing.T) {
	f := healthy(1, 3)
	hasJSON(t, newSnapshot(f).Topics(), "size_bytes:3000,records_per_second:0.3,")

	delete(f.reports[1].Rates[1], 1)
	f.replicas = func(_ uint32, tp fsm.TP) (all, complete []int32) {
		if tp.Partition == 1 { // the only broker that reports sizes is still copying it
			return []int32{1, 2}, []int32{2}
		}
		return []int32{1, 2}, []int32{1, 2}
	}
	hasJSON(t, newSnapshot(f).Topics(), "size_bytes:null,records_per_second:null", "complete_count:1,under_replicated_partitions:1")
}

func TestLag(t *testing.T) {
	f := healthy(1, 4)
	g := copyGroup(&consumers.Group{Offsets: map[fsm.TP]consumers.CommittedOffset{
		ofT1(0): {Offset: 4}, ofT1(1): {Offset: 150}, ofT1(2): {Offset: -1}, {Topic: 9}: {Offset: 1}}})
	groupHas(t, f, g, "offset_count:2,lag:96", "offset:4,start_offset:10,end_offset:100,lag:96", "lag:-50")
	groupHas(t, f, &storedGroup{}, "offset_count:0,lag:null")

	shares := []proxy.SharePosition{{Topic: "t1", Start: 20, Lag: 7}, {Topic: "t1", Partition: 1, Start: -1, Lag: -1}}
	groupHas(t, f, &storedGroup{positions: shares}, "offset_count:1,lag:7")
	groupHas(t, f, &storedGroup{lacksPositions: true}, "offset_count:null,lag:null", "share groups is unknown")

	delete(f.logs, ofT1(1))
	groupHas(t, f, g, "offset_count:2,lag:null", "end_offset:null,lag:null", "unknown in 1 of the partitions")

	f.origin.Stale = true
	groupHas(t, f, g, "offset:4,start_offset:10,end_offset:100,lag:null")
}

type anyTerm struct{ consumers.Catalog }

func (anyTerm) IsCurrentTerm(uint64) bool { return true }

// commit applies a command as it comes out of the Raft log, and returns the group "g".
func commit[C interface{ Body() []byte }](t *testing.T, s *consumers.State, read func(*codec.Reader) C, command C) *storedGroup {
	t.Helper()
	decoded, err := codec.ReadWhole(command.Body(), read)
	if err != nil {
		t.Fatal(err)
	}

	result, _ := s.Apply(consumers.Env{Catalog: anyTerm{}, Generations: true, ConsumerProtocol: true, Shares: true, Streams: true}, decoded)
	if result.Code != 0 {
		t.Fatal(result.Message)
	}
	return copyGroup(s.Groups["g"])
}

func TestClassicMembers(t *testing.T) {
	s := consumers.New()
	offered := []consumers.OfferedProtocol{{Name: "range"}}
	g := commit(t, s, consumers.ReadBeginGeneration, &consumers.BeginGeneration{Term: 1, Group: "g", Number: 1, Roster: consumers.Roster{
		ProtocolType: "consumer", Protocol: "range", Leader: "a",
		Members: []consumers.GroupMember{{ID: "a", ClientHost: "A", Protocols: offered}, {ID: "b", ClientHost: "B", Protocols: offered}}}})
	f := healthy(1, 3)
	groupHas(t, f, g, "type:classic,state:Unknown,member_count:2", "host:A,partition_count:null")

	odd := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{
		{Topic: "t1", Partitions: []int32{2, -1, 2, 3}}, {Topic: "none", Partitions: []int32{0}}}}
	g = commit(t, s, consumers.ReadAssignGeneration, &consumers.AssignGeneration{Term: 1, Group: "g", Number: 1,
		Assignments: [][]byte{[]byte("garbage"), odd.AppendTo(nil)}})
	f.reports[1] = response{Coordinates: true, States: []groupState{
		{[]byte("g"), "classic", "Stable"}, {[]byte("new"), "classic", "PreparingRebalance"}}}
	groupHas(t, f, g, "state:Stable", "host:A,partition_count:null", "host:B,partition_count:1",
		"partitions:[{topic:t1,partition:2,offset:null,start_offset:10,end_offset:100,lag:null,members:[1]}]")
	hasJSON(t, newSnapshot(f).Groups(), "name:new,type:classic,state:PreparingRebalance")
}

func TestStreamsMembersHaveThePartitionsOfTheirActiveTasks(t *testing.T) {
	join := kmsg.NewStreamsGroupHeartbeatRequest()
	err := json.Unmarshal([]byte(`{"Subtopologies":[{"SubtopologyID":"0","SourceTopics":["t2","t3","none"]}]}`), &join.Topology)
	if err != nil {
		t.Fatal(err)
	}

	active := fsm.TP{Topic: 0, Partition: 1}
	standby := fsm.TP{Topic: 1, Partition: 0}
	g := commit(t, consumers.New(), consumers.ReadUpdateMembers, &consumers.UpdateMembers{Term: 1, Group: "g", Type: consumers.StreamsGroupUpdate,
		Topology: join.AppendTo(nil), Metadata: consumers.GroupMetadata{GroupEpoch: 1, AssignmentEpoch: 1}, Changed: []consumers.ModernMember{
			{ID: "a", Epoch: 1, Streams: &consumers.StreamsMember{}, Assigned: []fsm.TP{active, standby}, AssignedEpochs: []int32{1, 1}}}})
	groupHas(t, healthy(3, 2), g, "type:streams", "partition_count:2", "topic:t2,partition:1", "topic:t3,partition:1")
}

func FuzzReport(f *testing.F) {
	f.Add([]byte(`{"broker":{"sizes":{"t1":{"0":1,"-1":2}}},"rates":{"1":{"7":1}},"coordinates":true,"states":[{"name":"/w==","type":"share"}]}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		var r report
		err := json.Unmarshal(raw, &r)
		known := healthy(1, 2)
		known.reports[1] = response{r, err}

		s := newSnapshot(known)
		for _, g := range s.Groups().Groups {
			if _, err := s.Group(g.Name); err != nil {
				t.Errorf("a listed group: %v", err)
			}
		}
	})
}

// BenchmarkSnapshot decodes three nodes' reports, builds a snapshot, and encodes all four responses. Ten groups read everything.
// On two cores of a 2 GHz Xeon, 10,000 partitions take 0.12 s in one topic, and 0.2 s in 10,000 topics. That excludes asking the
// leaders and brokers.
func BenchmarkSnapshot(b *testing.B) {
	for _, size := range [][2]int{{1, 1000}, {1, 10_000}, {10_000, 1}} {
		b.Run(fmt.Sprintf("topics=%d/partitions=%d", size[0], size[1]), func(b *testing.B) {
			f := healthy(uint64(size[0]), int32(size[1]))
			sent, _ := json.Marshal(f.reports[1].report)
			g := &consumers.Group{Offsets: map[fsm.TP]consumers.CommittedOffset{}}
			for tp := range f.logs {
				g.Offsets[tp] = consumers.CommittedOffset{Offset: 50}
			}

			b.ReportAllocs()
			for b.Loop() {
				for id := range int32(3) {
					var r response
					r.err = json.Unmarshal(sent, &r.report)
					f.reports[id+1] = r
				}
				for i := range 10 {
					f.groups[fmt.Sprint("g", i)] = copyGroup(g)
				}

				s := newSnapshot(f)
				topic, _ := s.Topic("t1")
				group, _ := s.Group("g0")
				err := json.NewEncoder(io.Discard).Encode([]any{s.Topics(), s.Groups(), topic, group})
				if err != nil || *group.Lag != int64(50*len(f.logs)) {
					b.Fatal(*group.Lag, err)
				}
			}
		})
	}
}

func TestTopicOnFullDisks(t *testing.T) {
	f := healthy(2, 1)
	f.view.Topics.Named("t2").Partitions[0].Full = true

	if all := newSnapshot(f).Topics().Topics; all[0].DisksFull || !all[1].DisksFull {
		t.Errorf("%+v", all)
	}
}

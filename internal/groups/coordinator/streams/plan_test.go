package streams

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm/consumers"
)

// part is a subtopology. A source that begins with r is a repartition topic, which may have "=partitions".
func part(id, sources, sinks, changelogs string, joined bool) subtopology {
	s, g := subtopology{SubtopologyID: id, RepartitionSinkTopics: strings.Fields(sinks)}, copartitionGroup{}
	for name := range strings.FieldsSeq(sources) {
		if name[0] != 'r' {
			g.SourceTopics, s.SourceTopics = append(g.SourceTopics, int16(len(s.SourceTopics))), append(s.SourceTopics, name)
			continue
		}
		var t kmsg.TopicInfo
		_, _ = fmt.Sscan(strings.ReplaceAll(name, "=", " "), &t.Topic, &t.NumPartitions)
		g.RepartitionSourceTopics = append(g.RepartitionSourceTopics, int16(len(s.RepartitionSourceTopics)))
		s.RepartitionSourceTopics = append(s.RepartitionSourceTopics, t)
	}
	for name := range strings.FieldsSeq(changelogs) {
		s.StateChangelogTopics = append(s.StateChangelogTopics, kmsg.TopicInfo{Topic: name})
	}
	if joined {
		s.CopartitionGroups = []copartitionGroup{g}
	}
	return s
}

func joinWith(parts ...subtopology) *kmsg.StreamsGroupHeartbeatRequest {
	return &kmsg.StreamsGroupHeartbeatRequest{Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: parts},
		ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{}}
}

// existing are the topics of the tests: t5 and c5 have five partitions, and the others do not exist.
func existing(topic string) (n int32) {
	_, _ = fmt.Sscan(strings.TrimLeft(topic, "tc"), &n)
	return n
}

func planOf(t testing.TB, parts ...subtopology) *Plan {
	t.Helper()
	h, p := ParseHeartbeat(joinWith(parts...))
	if p != nil {
		t.Fatal(p)
	}
	return h.MemberTopology.Plan(existing)
}

func TestPlans(t *testing.T) {
	for want, parts := range map[string][]subtopology{
		"ready":                            {part("0", "t2 t3", "", "c3", false)},
		"create log=3":                     {part("0", "t2 t3", "", "log", false)},
		"create log=4 ra=4 rb=4":           {part("0", "rb", "", "log", false), part("1", "ra", "rb", "", false), part("2", "t4", "ra", "", false)},
		"create ra=2":                      {part("0", "t5", "ra", "", false), part("1", "t2 ra", "", "", true)},
		"create ra=5 rb=5":                 {part("0", "t5", "ra", "", false), part("1", "t2", "rb", "", false), part("2", "ra rb", "", "", true)},
		"create ra=3 rb=3":                 {part("0", "t5", "ra", "", false), part("1", "t2", "rb", "", false), part("2", "ra rb=3", "", "", true)},
		"create ra=5 rb=5 rc=2":            {part("10", "t2 ra", "rb", "", false), part("2", "t5", "ra", "", false), part("1", "t2 ra", "rc", "", false), part("3", "rb rc", "", "", false)},
		"1 Source topics a, b are missing": {part("0", "b t2 a", "", "", false)},
		"2 Following topics do not have the same number of partitions: [{t2=2, t3=3}]": {part("0", "t3 t2", "", "", true)},
		"2 Number of partitions [3] of repartition topic [ra]":                         {part("0", "t2 ra=3", "", "", true)},
		"2 Existing topic c4 has different number of partitions: expected 2, found 4":  {part("0", "t2", "", "c4", false)},
		"loops":                  {part("0", "ra", "rb", "", false), part("1", "rb", "ra", "", false)},
		"never used as a sink":   {part("0", "t2 ra", "", "", false)},
		"No source topics":       {part("0", "", "", "", false)},
		"reads 50001 partitions": {part("0", "t2 ra=49999", "", "", false)},
	} {
		p, got := planOf(t, parts...), "ready"
		switch {
		case p.TopologyError != nil:
			got = p.TopologyError.Message
		case p.MissingTopics != nil:
			got = "create"
			for _, topic := range p.MissingTopics {
				got += fmt.Sprintf(" %s=%d", topic.Topic, topic.NumPartitions)
			}
		case p.notReadyStatus != nil:
			got = fmt.Sprint(p.notReadyStatus.StatusCode, " ", p.notReadyStatus.StatusDetail)
		}
		if !strings.Contains(got, want) || p.Ready() != (want == "ready") {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestTopologiesThatAreRefused(t *testing.T) {
	outside := part("0", "t1", "", "", true)
	outside.CopartitionGroups[0].SourceTopics[0] = 1
	for want, parts := range map[string][]subtopology{
		"two subtopologies":   {part("0", "t1", "", "", false), part("0", "t2", "", "", false)},
		"does not read":       {outside},
		"negative":            {part("0", "ra=-1", "", "", false)},
		"1000 subtopologies":  make([]subtopology, MaxSubtopologies+1),
		"the limit is 262144": {part("0", strings.Repeat("t1 ", MaxTopologyBytes/3+1), "", "", false)},
	} {
		if _, p := ParseHeartbeat(joinWith(parts...)); p == nil || !strings.Contains(p.Message, want) {
			t.Errorf("%v, want %s", p, want)
		}
	}
}

func TestHostIsNamedOnceWithThePartitionsOfAllItsThreads(t *testing.T) {
	p := planOf(t, part("0", "t3 t2", "", "c3", false))
	members := []*consumers.ModernMember{threadOf("a", "one"), threadOf("b", "one"), threadOf("c", "other")}
	members[0].Assigned = append(members[0].Assigned, activeTask(0, 2))
	members[1].Assigned = append(members[1].Assigned, activeTask(0, 0), standbyOf(activeTask(0, 1)))
	members[2].Streams.Endpoint = consumers.Endpoint{}
	e, got := p.Endpoints(members), ""
	for _, at := range e.all {
		got += at.UserEndpoint.Host
		for _, of := range at.ActivePartitions {
			got += fmt.Sprint(" ", of.Topic, of.Partitions)
		}
		for _, of := range at.StandbyPartitions {
			got += fmt.Sprint(" standby ", of.Topic, of.Partitions)
		}
	}
	if want := "one t2[0] t3[0 2] standby t2[1] standby t3[1]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if p.Endpoints(members).epoch != e.epoch || p.Endpoints(members[1:]).epoch == e.epoch {
		t.Error("the epoch does not follow the endpoints")
	}
}

// FuzzTopology sends arbitrary topologies. The next coordinator must decode the same topology from the stored bytes.
func FuzzTopology(f *testing.F) {
	f.Add(joinWith(part("0", "t5", "ra", "c5", false), part("1", "t2 ra rb=2", "", "log", true)).AppendTo(nil))
	f.Add(joinWith(part("0", "t3 t2", "", "c3", false)).AppendTo(nil))
	f.Fuzz(func(t *testing.T, raw []byte) {
		req := new(kmsg.StreamsGroupHeartbeatRequest)
		if req.ReadFrom(raw) != nil {
			return
		}
		h, refused := ParseHeartbeat(req)
		if refused != nil || h.MemberTopology == nil {
			return
		}
		stored, err := ReadTopology(h.MemberTopology.Encoded)
		if err != nil {
			t.Fatal(err)
		}
		p := stored.Plan(func(topic string) int32 { return max(existing(topic), 0) })
		if refused = p.ValidateHeartbeat(h); refused != p.TopologyError {
			t.Fatalf("its own topology: %v", refused)
		}
		members := []*consumers.ModernMember{threadOf("a", "one"), threadOf("b", "other")}
		p.Assign(members, 1)
		members[0].Assigned = members[0].Target
		p.Response(h, ResponseInput{Member: members[0], WithTasks: true, Endpoints: p.Endpoints(members)})
		p.Describe(members)
	})
}

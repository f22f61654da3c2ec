package clientview

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/proxy"
)

// A new topic has no records only if the leaders of all its groups are known, and none of them
// serves it.
func TestMayHaveRecords(t *testing.T) {
	topic := func(leaders ...int32) *proxy.Topic {
		out := &proxy.Topic{ID: 7, Name: "late"}
		for _, l := range leaders {
			out.Partitions = append(out.Partitions, proxy.Partition{Leader: l})
		}
		return out
	}
	for name, tc := range map[string]struct {
		topic  *proxy.Topic
		groups []int32 // by group
		want   string
	}{
		"refused by its leaders": {topic(-1, -1), []int32{1, 2}, ""},
		"served by one":          {topic(-1, 2), []int32{1, 2}, "other brokers have it"},
		"one is not heard of":    {topic(-1, -1), []int32{1, -1}, "its leaders are not known"},
		"not shown here yet":     {nil, []int32{1, 2}, "its leaders are not known"},
	} {
		s := &Published{View: &proxy.View{}, Leaders: tc.groups, topics: new(publishedTopics)}
		s.topics.inputs.catalog.Set(7, &fsm.CatalogTopic{Groups: []uint32{0, 1}, Opened: 2})
		if tc.topic != nil {
			s.View.Topics.Put(tc.topic)
		}
		if err := s.MayHaveRecords(7, "late"); (err == nil) != (tc.want == "") || err != nil && err.Error() != tc.want {
			t.Errorf("%s: %v, want %q", name, err, tc.want)
		}
	}
}

// This node may call a topic unknown only after its catalog has reached the leader's index.
func TestCatalogMark(t *testing.T) {
	var m catalogMark
	at := func(term, applied uint64) *announce.GroupReport {
		return &announce.GroupReport{Term: term, AppliedIndex: applied}
	}
	for i, step := range []struct {
		leader  int32
		report  *announce.GroupReport
		applied uint64
		want    bool
	}{
		{-1, nil, 100, false},
		{1, at(5, 50), 49, false},
		{1, at(5, 60), 50, true},  // the first announcement of a leadership counts, not the newest
		{1, at(5, 500), 50, true}, // same leader, same term
		{2, at(6, 80), 50, false},
		{2, at(6, 80), 80, true},
		{-1, nil, 80, false},
		{2, at(6, 90), 80, false}, // the announcements had expired, so the catalog may have changed
	} {
		if got := m.reached(step.leader, step.report, step.applied); got != step.want {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}

// Clients see as many replicas as the topic was created with. The preferred leader comes first,
// and the leader is one of them.
func TestLimitReplicas(t *testing.T) {
	all := []int32{1, 2, 3}
	for _, tt := range []struct {
		number, group int
		leader        int32
		want          []int32
	}{
		{0, 0, 1, all}, {3, 1, 2, []int32{2, 3, 1}}, {5, 1, 3, []int32{2, 3, 1}}, {0, 5, -1, []int32{3, 1, 2}},
		{2, 0, 1, []int32{1, 2}}, {2, 2, 3, []int32{3, 1}}, {2, 0, 3, []int32{1, 3}}, {2, 1, -1, []int32{2, 3}},
		{1, 1, 2, []int32{2}}, {1, 1, 3, []int32{3}},
	} {
		if got := limitReplicas(preferredFirst(all, tt.group), tt.number, tt.leader); !slices.Equal(got, tt.want) {
			t.Errorf("%d of group %d, led by %d: %v, want %v", tt.number, tt.group, tt.leader, got, tt.want)
		}
	}
	if !slices.Equal(all, []int32{1, 2, 3}) {
		t.Error("the view's own list was changed")
	}
}

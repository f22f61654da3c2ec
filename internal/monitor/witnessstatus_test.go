package monitor

import (
	"slices"
	"strings"
	"testing"
)

func TestOneCopy(t *testing.T) {
	unsound := &Announcement{Groups: []GroupReport{{Unsound: 1}, {Unsound: 2}}}
	for name, c := range map[string]struct {
		others []NodeStatus // beside node 1 and the witness
		last   *Announcement
		want   string
	}{
		"away":           {[]NodeStatus{{ID: 2}}, nil, ""},
		"excused":        {[]NodeStatus{{ID: 2, Excused: true}}, nil, "node 2 is excused"},
		"being refilled": {[]NodeStatus{{ID: 2, Alive: true}}, unsound, "no complete replica of 3 partitions"},
		"away, unsound":  {[]NodeStatus{{ID: 2}}, unsound, "no complete replica of 3 partitions"},
		"lost its disk":  {[]NodeStatus{{ID: 2, Incarnation: "a", Problem: "it has another incarnation"}}, nil, "kept out"},
		"replaced":       {[]NodeStatus{{ID: 2, Membership: "awaited"}}, nil, "node 2 is awaited"},
		"a third joins":  {[]NodeStatus{{ID: 2}, {ID: 4, Membership: "joining"}}, nil, ""},
		"one broker":     {nil, nil, "only one broker"},
	} {
		s := Status{Nodes: append([]NodeStatus{{ID: 1}, {ID: 3, Witness: true}}, c.others...)}
		s.addOneCopy(map[int32]*Announcement{2: c.last})
		said := strings.Join(slices.Concat(s.Problems, s.Warnings), "\n")
		if (c.want == "") != (s.OneCopy == nil) || !strings.Contains(said, c.want) || (s.Warnings != nil) != (c.others == nil) {
			t.Errorf("%s: %q, problems %q, warnings %q", name, s.OneCopy, s.Problems, s.Warnings)
		}
	}
}

func TestLogWait(t *testing.T) {
	filling := func(percent int64, seconds float64) *FloorReport {
		return &FloorReport{WaitsFor: 2, HeldBytes: percent, LimitBytes: 100, SecondsLeft: seconds}
	}
	at := func(index uint64, lag float64) *Announcement {
		rep := GroupReport{AppliedIndex: index, LagReport: LagReport{LagSeconds: lag}}
		return &Announcement{Broker: BrokerReport{Up: true}, Groups: []GroupReport{rep, rep}}
	}
	full := &FloorReport{WaitsFor: 2, HeldBytes: 101, LimitBytes: 100, Full: true, SecondsLeft: -1}
	for name, c := range map[string]struct {
		floors [2]*FloorReport
		two    *Announcement
		want   *LogWait
		words  string
	}{
		"it keeps up":       {[2]*FloorReport{filling(1, 9), filling(50, 5)}, at(700, 0.3), nil, ""},
		"no floor yet":      {[2]*FloorReport{}, nil, nil, ""},
		"away":              {[2]*FloorReport{filling(50, 9000), filling(12, 1271)}, nil, &LogWait{2, 1, 12, 1271}, "group 1 is at 12% of its limit, and producers will wait in about 21m0s"},
		"far behind":        {[2]*FloorReport{filling(90, -1), filling(2, 0.2)}, at(5, 0), &LogWait{2, 1, 2, 1}, "in about 1s"},
		"a slow broker":     {[2]*FloorReport{filling(3, 70), nil}, at(1000, 8), &LogWait{2, 0, 3, 70}, "in about 1m10s"},
		"nobody writes":     {[2]*FloorReport{filling(1, -1), filling(2, -1)}, nil, &LogWait{2, 1, 2, -1}, "nothing is written now"},
		"full, and in step": {[2]*FloorReport{filling(1, 9), full}, at(1000, 0), &LogWait{2, 1, 101, 0}, "node 2 slows producers"},
	} {
		own := new(Announcement)
		for g, f := range c.floors {
			own.Groups = append(own.Groups, GroupReport{Group: uint32(g), AppliedIndex: 1000, Pace: PaceReport{AppliedBefore: 500, Floor: f}})
		}
		announced := map[int32]*Announcement{1: own}
		if c.two != nil {
			announced[2] = c.two
		}
		s := Status{Nodes: []NodeStatus{{ID: 1}, {ID: 2}, {ID: 3, Witness: true}}}
		s.addLogWait(announced)
		said := strings.Join(s.Problems, "\n")
		if c.want == nil && (s.LogWait != nil || said != "") {
			t.Errorf("%s: %+v, %q", name, s.LogWait, said)
		}
		if c.want != nil && (s.LogWait == nil || *s.LogWait != *c.want || !strings.Contains(said, c.words) || !strings.Contains(said, "members excuse 2")) {
			t.Errorf("%s: %+v, %q", name, s.LogWait, said)
		}
		// The last broker that the logs wait for cannot be excused.
		s = Status{Nodes: []NodeStatus{{ID: 1, Excused: true}, {ID: 2}, {ID: 3, Witness: true}}}
		if s.addLogWait(announced); strings.Contains(strings.Join(s.Problems, ""), "excuse") {
			t.Errorf("%s, with node 1 excused: %q", name, s.Problems)
		}
	}
}

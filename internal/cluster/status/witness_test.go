package status

import (
	"strings"
	"testing"

	"lockstep/internal/cluster/announce"
)

func TestLogWait(t *testing.T) {
	filling := func(percent int64, seconds float64) *announce.FloorReport {
		return &announce.FloorReport{WaitsFor: 2, RetainedBytes: percent, LimitBytes: 100, SecondsLeft: seconds}
	}
	at := func(index uint64, lag float64) *announce.Announcement {
		rep := announce.GroupReport{AppliedIndex: index, LagSeconds: lag}
		return &announce.Announcement{Broker: announce.BrokerReport{Up: true}, Groups: []announce.GroupReport{rep, rep}}
	}
	onlyBarriers := at(496, 0) // the node that reports has started from a snapshot at a barrier
	onlyBarriers.Groups[1].CommitIndex = 500
	full := &announce.FloorReport{WaitsFor: 2, RetainedBytes: 101, LimitBytes: 100, Full: true, SecondsLeft: -1}
	for name, c := range map[string]struct {
		floors [2]*announce.FloorReport
		two    *announce.Announcement
		want   *LogWait
		words  string
	}{
		"it keeps up":       {[2]*announce.FloorReport{filling(1, 9), filling(50, 5)}, at(700, 0.3), nil, ""},
		"lacks no command":  {[2]*announce.FloorReport{nil, filling(0, -1)}, onlyBarriers, nil, ""},
		"no floor yet":      {[2]*announce.FloorReport{}, nil, nil, ""},
		"away":              {[2]*announce.FloorReport{filling(50, 9000), filling(12, 1271)}, nil, &LogWait{2, 1, 12, 1271}, "group 1 is at 12% of its limit, and producers will wait in about 21 min"},
		"far behind":        {[2]*announce.FloorReport{filling(90, -1), filling(2, 0.2)}, at(5, 0), &LogWait{2, 1, 2, 1}, "in about 1 s"},
		"a slow broker":     {[2]*announce.FloorReport{filling(3, 70), nil}, at(1000, 8), &LogWait{2, 0, 3, 70}, "in about 70 s"},
		"nobody writes":     {[2]*announce.FloorReport{filling(1, -1), filling(2, -1)}, nil, &LogWait{2, 1, 2, -1}, "nothing is written now"},
		"full, and in step": {[2]*announce.FloorReport{filling(1, 9), full}, at(1000, 0), &LogWait{2, 1, 101, 0}, "node 2 slows producers"},
	} {
		own := new(announce.Announcement)
		for g, f := range c.floors {
			own.Groups = append(own.Groups, announce.GroupReport{Group: uint32(g), AppliedIndex: 1000, Pace: announce.PaceReport{AppliedBefore: 500}, Log: announce.GroupLogReport{Floor: f}})
		}
		announced := map[int32]*announce.Announcement{1: own}
		if c.two != nil {
			announced[2] = c.two
		}
		s := Cluster{Nodes: []Node{{ID: 1}, {ID: 2}, {ID: 3, Witness: true}}}
		s.addLogWait(announced)
		report := strings.Join(s.Problems(), "\n")
		if c.want == nil && (s.LogWait != nil || report != "") {
			t.Errorf("%s: %+v, %q", name, s.LogWait, report)
		}
		if c.want != nil && (s.LogWait == nil || *s.LogWait != *c.want || !strings.Contains(report, c.words) || strings.Contains(report, "excuse")) {
			t.Errorf("%s: %+v, %q", name, s.LogWait, report)
		}
	}
}

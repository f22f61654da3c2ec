package monitor

import (
	"testing"

	"lockstep/internal/cluster/diskspace"
)

func TestOnlyVotersCountForFullDisks(t *testing.T) {
	for name, c := range map[string]struct {
		low, voters []bool // by node
		full        bool
	}{
		"one of three":               {[]bool{true, false, false}, []bool{true, true, true}, false},
		"a low learner":              {[]bool{false, true}, []bool{true, false}, false},
		"two learners with room":     {[]bool{true, true, false, false, false}, []bool{true, true, true, false, false}, true},
		"one of two, leader unknown": {[]bool{true, false}, nil, true},
	} {
		announced := map[int32]*Announcement{}
		for id, low := range c.low {
			a := &Announcement{Groups: make([]GroupReport, 1), Disk: &diskspace.Report{Low: low}}
			a.Broker.Up, announced[int32(id)] = true, a
		}
		if c.voters != nil {
			announced[0].Groups[0].Servers = map[int32]bool{}
		}
		for id, votes := range c.voters {
			announced[0].Groups[0].Servers[int32(id)] = votes
		}
		if DisksFull(announced) != c.full {
			t.Errorf("%s: full is %v", name, !c.full)
		}
	}
}

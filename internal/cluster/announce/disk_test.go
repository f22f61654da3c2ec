package announce

import (
	"testing"
	"time"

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

func TestOnlyAKnownDiskWithRoomLasts(t *testing.T) {
	for disk, want := range map[*diskspace.Report]bool{
		{}:                    true,
		{FullIn: 7200}:        true,
		{FullIn: 1800}:        false,
		{Low: true}:           false,
		{CopiesWait: true}:    false,
		{BrokerUnknown: true}: false,
		nil:                   false,
	} {
		if got := (&Announcement{Disk: disk}).DiskLasts(time.Hour); got != want {
			t.Errorf("%+v lasts: %v", disk, got)
		}
	}
}

func TestLimitsFollowTheDisks(t *testing.T) {
	disks := func(a, b, c float64) map[int32]*Announcement {
		return map[int32]*Announcement{1: {Sync: &SyncReport{UsualSeconds: a}}, 2: {Sync: &SyncReport{UsualSeconds: b}}, 3: {Sync: &SyncReport{UsualSeconds: c}}, 4: {}}
	}
	for _, c := range []struct {
		announced     map[int32]*Announcement
		deadline, lag time.Duration
	}{{nil, 0, 1}, {disks(0, 0, 1), 8, 1}, {disks(1, 0, 1), 8, 3}, {disks(-5, 1e300, 0), 80, 1}} {
		if deadline, lag := DiskAllowance(c.announced), RaftLagAllowed(c.announced); deadline != c.deadline*time.Second || lag != c.lag*time.Second {
			t.Errorf("%s and %s, want %d s and %d s", deadline, lag, c.deadline, c.lag)
		}
	}
}

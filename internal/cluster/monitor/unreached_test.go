package monitor

import (
	"slices"
	"testing"

	"lockstep/internal/cluster/announce"
)

func TestLeaderIsAwaitedInVain(t *testing.T) {
	leading, waiting := []announce.GroupReport{{Leading: true}}, announce.Traffic{Awaited: map[string][]int32{"IN": {1, 2}, "OUT": {2}}}
	for name, c := range map[string]struct {
		own, peer announce.Announcement
		want      []string
	}{
		"clients of a peer wait":     {announce.Announcement{Groups: leading}, announce.Announcement{Traffic: waiting}, []string{"IN"}},
		"an idle or older peer":      {announce.Announcement{Groups: leading}, announce.Announcement{}, nil},
		"a client has arrived":       {announce.Announcement{Groups: leading, Traffic: announce.Traffic{Served: []string{"IN"}}}, announce.Announcement{Traffic: waiting}, nil},
		"only another listener used": {announce.Announcement{Groups: leading, Traffic: announce.Traffic{Served: []string{"OUT"}}}, announce.Announcement{Traffic: waiting}, []string{"IN"}},
		"it leads no more":           {announce.Announcement{Groups: []announce.GroupReport{{}}}, announce.Announcement{Traffic: waiting}, nil},
	} {
		if got := listenersWithoutClients(1, map[int32]*announce.Announcement{1: &c.own, 2: &c.peer}); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestUnreachedNeedsAFailedDial(t *testing.T) {
	dialed := func(address, failure string) announce.PeerReach {
		return announce.PeerReach{DialErrors: map[string]string{address: failure}}
	}
	for name, c := range map[string]struct {
		address, raft string
		peers         map[int32]announce.PeerReach
		warns         bool
	}{
		"no peer connects":          {"a:1", "a:2", map[int32]announce.PeerReach{2: dialed("a:1", "refused"), 3: {Error: "no response"}}, true},
		"one peer connects":         {"a:1", "a:2", map[int32]announce.PeerReach{2: dialed("a:1", "refused"), 3: dialed("a:1", "")}, false},
		"no peer has tried":         {"a:1", "a:2", map[int32]announce.PeerReach{2: {Error: "no response"}}, false},
		"a peer connects to itself": {"localhost:1", "a:2", map[int32]announce.PeerReach{2: dialed("localhost:1", "")}, true},
		"all run on one machine":    {"localhost:1", "127.0.0.1:2", map[int32]announce.PeerReach{2: dialed("localhost:1", "")}, false},
	} {
		if why := whyUnreached(c.address, c.raft, c.peers); (why != "") != c.warns {
			t.Errorf("%s: %q", name, why)
		}
	}
}

package monitor

import (
	"slices"
	"testing"
)

func TestLeaderIsAwaitedInVain(t *testing.T) {
	leading, waiting := []GroupReport{{Leading: true}}, Traffic{Awaited: map[string][]int32{"IN": {1, 2}, "OUT": {2}}}
	for name, c := range map[string]struct {
		own, peer Announcement
		want      []string
	}{
		"clients of a peer wait":     {Announcement{Groups: leading}, Announcement{Traffic: waiting}, []string{"IN"}},
		"an idle or older peer":      {Announcement{Groups: leading}, Announcement{}, nil},
		"a client has arrived":       {Announcement{Groups: leading, Traffic: Traffic{Served: []string{"IN"}}}, Announcement{Traffic: waiting}, nil},
		"only another listener used": {Announcement{Groups: leading, Traffic: Traffic{Served: []string{"OUT"}}}, Announcement{Traffic: waiting}, []string{"IN"}},
		"it leads no more":           {Announcement{Groups: []GroupReport{{}}}, Announcement{Traffic: waiting}, nil},
	} {
		if got := listenersWithoutClients(1, map[int32]*Announcement{1: &c.own, 2: &c.peer}); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestUnreachedNeedsAFailedDial(t *testing.T) {
	dialed := func(address, failure string) PeerReach {
		return PeerReach{DialErrors: map[string]string{address: failure}}
	}
	for name, c := range map[string]struct {
		address, raft string
		peers         map[int32]PeerReach
		warns         bool
	}{
		"no peer connects":          {"a:1", "a:2", map[int32]PeerReach{2: dialed("a:1", "refused"), 3: {Error: "no response"}}, true},
		"one peer connects":         {"a:1", "a:2", map[int32]PeerReach{2: dialed("a:1", "refused"), 3: dialed("a:1", "")}, false},
		"no peer has tried":         {"a:1", "a:2", map[int32]PeerReach{2: {Error: "no response"}}, false},
		"a peer connects to itself": {"localhost:1", "a:2", map[int32]PeerReach{2: dialed("localhost:1", "")}, true},
		"all run on one machine":    {"localhost:1", "127.0.0.1:2", map[int32]PeerReach{2: dialed("localhost:1", "")}, false},
	} {
		if why := whyUnreached(c.address, c.raft, c.peers); (why != "") != c.warns {
			t.Errorf("%s: %q", name, why)
		}
	}
}

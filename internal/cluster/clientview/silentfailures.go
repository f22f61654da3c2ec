package clientview

import (
	"maps"
	"slices"

	"lockstep/internal/cluster/announce"
	"lockstep/proxy"
)

// silentFailures detects nodes that stop responding without closing their connections, as after a power loss. Their clients must be
// prompted to refresh their metadata. After a kill or a planned stop, the clients notice by themselves, because their connections
// close. publishLoop owns it.
type silentFailures struct {
	heard   map[int32]bool // at the last view
	pending map[int32]bool // unreachable, and not counted yet
	count   uint64
}

// countSilentFailures sets View.SilentFailures. A failure counts when every Raft group has another leader, because clients
// that ask earlier wait out their backoff.
func (pb *Publisher) countSilentFailures(s *Published, last, announced map[int32]*announce.Announcement) {
	f := &pb.silent
	heard := make(map[int32]bool)
	pending := make(map[int32]bool)
	for _, n := range s.View.Nodes {
		switch a := announced[n.ID]; {
		case s.View.Contact == proxy.CutOff, n.ID == pb.cfg.Self:
		case a != nil && !announce.Replaced(a, announced):
			heard[n.ID] = true
		case (f.heard[n.ID] || f.pending[n.ID]) && !pb.monitor.Gone(n.ID) && (last[n.ID] == nil || !last[n.ID].Stopping):
			pending[n.ID] = true
		}
	}

	leaderless := slices.ContainsFunc(s.Leaders, func(leader int32) bool { return leader < 0 || pending[leader] })
	if len(pending) > 0 && !leaderless {
		pb.log.Info("a node has stopped responding, and other nodes lead in its place: asking clients to refresh their metadata", "nodes", slices.Sorted(maps.Keys(pending)))
		f.count++
		clear(pending)
	}

	f.heard = heard
	f.pending = pending
	s.View.SilentFailures = f.count
}

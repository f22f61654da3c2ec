package status

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/safety"
)

// A rolling restart stops the next node as soon as the previous one is ready. A ready node must therefore be a voter with complete
// replicas. Otherwise the cluster would be left with one voter, or with one complete broker.

// NotReadyReasons explains why a node is not ready. Each field is nil, or the first reason of its kind.
type NotReadyReasons struct {
	Votes    error // it is not a voter in a Raft group that it should hold
	Peers    error // a node that is up does not reach it
	Replicas error // a replica on its broker is not complete
	Lag      error // its log or its broker is behind
	Restart  error // it might not come back after a restart
}

// NotReadyReasons checks only this node. If a peer's failure made this node unready, one failure would take every pod out of
// service. Any goroutine.
func (r *Reporter) NotReadyReasons() (s NotReadyReasons) {
	announced := r.monitor.Announcements()
	own := announced[r.self]
	if own == nil {
		err := fmt.Errorf("node %d has not announced itself yet", r.self)
		return NotReadyReasons{err, err, err, err, err}
	}
	note := func(first *error, err error) {
		if *first == nil {
			*first = err
		}
	}
	s.Votes = r.membershipReason(own)
	s.Peers = r.peersReason(announced)
	if why := safety.RestartObstacle(own); why != "" {
		s.Restart = errors.New(why)
	}
	published, _ := r.views.Published()
	if why := safety.Count(safety.Observe(r.node, announced, published.View.CatalogReady)).IncompleteReason(r.self); why != "" {
		s.Replicas = fmt.Errorf("node %d %s", r.self, why)
	}
	places := r.node.Placements()
	for _, g := range r.node.Groups() {
		if p := places[g.ID]; p != nil && !p.Includes(r.self) {
			continue
		}
		leader, lead := announce.AnnouncedLeader(g.ID, announced)
		switch {
		case lead == nil || g.Leader.Get() != leader:
			note(&s.Votes, fmt.Errorf("it follows no leader in Raft group %d", g.ID))
		case !lead.Servers[r.self]:
			note(&s.Votes, fmt.Errorf("it is not a voter in Raft group %d", g.ID))
		default:
			note(&s.Lag, own.Replica(g.ID).CheckRestartLag(g.Log().Applied().Get(), lead.AppliedIndex))
		}
	}
	return s
}

func (r *Reporter) membershipReason(own *announce.Announcement) error {
	_, nodes := r.node.CatalogNodes()
	switch n := nodes[r.self]; {
	case own.Stopping:
		return fmt.Errorf("node %d is stopping", r.self)
	case own.Problem != "":
		return fmt.Errorf("node %d: %s", r.self, own.Problem)
	case n == nil || n.Incarnation != own.Incarnation:
		return fmt.Errorf("node %d is not in the catalog yet", r.self)
	case n.State != fsm.NodeMember:
		return fmt.Errorf("node %d is %s", r.self, n.State)
	case n.Excused:
		return fmt.Errorf("node %d is excused: the Raft logs do not wait for its broker", r.self)
	}
	return nil
}

// peersReason names a node whose announcements reach the others but not this node. After a restart at a new address, a peer may
// dial the old one until its DNS cache expires.
func (r *Reporter) peersReason(announced map[int32]*announce.Announcement) error {
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		for _, heard := range announced[id].Hears {
			if announced[heard] == nil {
				return fmt.Errorf("node %d is up, but cannot reach this node", heard)
			}
		}
	}
	return nil
}

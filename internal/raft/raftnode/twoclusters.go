package raftnode

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/othercluster"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// If empty nodes bootstrap without waiting for an existing member, they start a second cluster with the same cluster.id and
// certificates (split brain). Each side would see the other side's nodes as having lost their disks, and would advise replacing
// them. To detect this case, members compare the random seeds of their catalogs.

// compareEvery is the pause between two comparisons with a peer.
const compareEvery = 2 * time.Second

// clusterSummary is what a member tells a peer about its cluster.
type clusterSummary struct {
	Seed  fsm.TopicSeed `json:"seed,omitempty"`  // 0 if it is not known yet
	Knows string        `json:"knows,omitempty"` // the receiver's incarnation, as the sender knows it
	Holds string        `json:"holds,omitempty"` // a description of the sender's topics, if the clusters seem to differ

	Catalog uint64 `json:"catalog,omitempty"` // the newest catalog version whose members the sender knows
}

// loggedState summarizes what the logs contained at startup. It is needed because a node without a majority applies no entries.
type loggedState struct {
	index        uint64 // of the catalog's group
	seed         fsm.TopicSeed
	topicSummary string
}

func (n *Node) noteLoggedState(states []*fsm.Group) {
	var topics othercluster.Topics
	for _, s := range states {
		topics.Add(s)
	}

	catalog := states[fsm.CatalogGroup]
	n.logged.Store(&loggedState{catalog.Index, catalog.Catalog.TopicSeed, topics.String()})
}

func (n *Node) seed() (seed fsm.TopicSeed) {
	n.Catalog().Read(func(g *fsm.Group) { seed = g.Catalog.TopicSeed })
	if logged := n.logged.Load(); seed == 0 && logged != nil {
		return logged.seed
	}
	return seed
}

// topicSummary describes the topics of this node's cluster, "" if it cannot know them.
func (n *Node) topicSummary() string {
	applied := n.Catalog().Log().Applied().Get()
	if logged := n.logged.Load(); logged != nil && applied <= logged.index && !n.hasMajority() {
		return logged.topicSummary
	}
	if applied == 0 {
		return ""
	}

	var topics othercluster.Topics
	for _, g := range n.groups {
		g.Read(topics.Add)
	}
	return topics.String()
}

func (n *Node) summaryFor(peer int32, withTopics bool) clusterSummary {
	if !n.Member() {
		return clusterSummary{}
	}

	s := clusterSummary{Seed: n.seed(), Catalog: n.catalogVersion()}
	s.Knows, _ = n.knownIncarnation(peer)
	if withTopics {
		s.Holds = n.topicSummary()
	}
	return s
}

// seedDiffers reports whether a peer's summary describes another cluster. Two nodes that know each other's incarnations belong to
// the same cluster even if their seeds differ, because a log may contain a seed that was never committed.
func (n *Node) seedDiffers(peer int32, incarnation string, s clusterSummary) bool {
	own := n.seed()
	if own == 0 || s.Seed == 0 || s.Seed == own {
		return false
	}
	return s.Knows != n.Incarnation() || n.checkIdentity(peer, incarnation) != nil
}

// isOfOtherCluster reports whether a peer's response comes from another cluster. A new cluster has no seed yet, so the incarnations
// must decide. Within one cluster, a bootstrap node has no earlier incarnation, and a replacement knows the incarnation that it
// replaced.
func (n *Node) isOfOtherCluster(peer int32, a joinResponse) bool {
	own := n.identity.Load()
	switch {
	case !a.Member:
		return false
	case a.Cluster.Seed != 0 && n.seed() != 0:
		return n.seedDiffers(peer, a.Incarnation, a.Cluster)
	case a.Recovery != own.Recovery:
		return false
	case a.Refused:
		return own.Server == "" && a.KnowsOther
	}

	known, ok := n.knownIncarnation(peer)
	unexpected := ok && n.checkIdentity(peer, a.Incarnation) != nil && n.removalReason(peer, a.Incarnation) == ""
	if a.Admitted {
		return unexpected && !slices.Contains(a.Former[peer], known)
	}
	return unexpected && a.KnowsNone
}

func (n *Node) loadOtherCluster() {
	if err := n.otherCluster.Load(n.cfg.DataDir); err != nil {
		n.log.Warn("what was known of another cluster is lost", "error", err, "next", "remove the file")
	}
}

// mayBeRecoveredMember reports whether a peer may have been recovered from this cluster. It is false for a node that this cluster
// has never known, or that is known to belong to another cluster.
func (n *Node) mayBeRecoveredMember(peer transport.Hello) bool {
	return n.KnowsIncarnation(peer.NodeID) && n.checkCluster(peer.NodeID, peer.Incarnation) == nil
}

// noteOtherCluster remembers a member of another cluster, and returns the reason for both sides.
func (n *Node) noteOtherCluster(peer int32, incarnation, topicSummary string) finding.Reason {
	old, seen := n.otherCluster.Get(peer)
	note := othercluster.Note{Incarnation: incarnation, Holds: topicSummary}
	note.Expected, _ = n.knownIncarnation(peer)
	if seen = seen && old.Incarnation == incarnation; seen && topicSummary == "" {
		note.Holds = old.Holds
	}
	note.Message = othercluster.Message(peer, note.Holds, n.cfg.NodeID, n.topicSummary())

	if !seen || old.Holds == "" && note.Holds != "" {
		n.log.Error("a peer is a member of another cluster", "node", peer, "reason", note.Message)
	}
	if err := n.otherCluster.Set(peer, note); err != nil {
		n.log.Warn("cannot save what is known of the other cluster", "error", err)
	}
	return finding.Because(finding.TwoClusters, note.Message)
}

// compareClusters compares this node's cluster with every peer's until the context ends.
func (n *Node) compareClusters(ctx context.Context) {
	for range watch.Polls(ctx, compareEvery) {
		peers := slices.Concat(n.Peers(), n.otherCluster.Nodes())
		slices.Sort(peers)

		var wg sync.WaitGroup
		for _, peer := range Without(slices.Compact(peers), n.cfg.NodeID) {
			wg.Go(func() { n.CompareCluster(ctx, peer) })
		}
		wg.Wait()
		n.endIntroductions()
	}
}

// CompareCluster checks immediately whether a peer is a member of another cluster. RejectedPeers returns the result. If the peer is
// unreachable, the previous result remains, because a stopped node still has its records. Any goroutine may call it.
func (n *Node) CompareCluster(ctx context.Context, peer int32) {
	if !n.Member() || peer == n.cfg.NodeID {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	note, noted := n.otherCluster.Get(peer)
	request := joinRequest{Node: n.cfg.Self, Served: true, Compares: true, Cluster: n.summaryFor(peer, noted), Known: n.identity.Load().Known}
	a, err := n.callJoin(ctx, peer, request)
	if err == nil && n.isOfOtherCluster(peer, a) {
		n.noteOtherCluster(peer, a.Incarnation, a.Cluster.Holds)
		return
	}

	ours := err == nil && a.Admitted && n.checkIdentity(peer, a.Incarnation) == nil
	if noted && (ours || n.wasResolvedByOperator(peer, note)) {
		if err := n.forgetOtherCluster(peer); err != nil {
			n.log.Warn("cannot save what is known of the other cluster", "error", err)
		}
	}
}

// wasResolvedByOperator reports whether an operator has removed, replaced or added the node of a note.
func (n *Node) wasResolvedByOperator(peer int32, note othercluster.Note) bool {
	c := n.catalogNode(peer)
	return c != nil && (!c.BelongsInGroups() || c.Incarnation != note.Expected && c.Incarnation != note.Incarnation)
}

// checkCluster rejects an incarnation that is a member of another cluster.
func (n *Node) checkCluster(peer int32, incarnation string) error {
	if note, ok := n.otherCluster.Get(peer); ok && note.Incarnation == incarnation {
		return finding.Mark(finding.TwoClusters, errors.New(note.Message))
	}
	return nil
}

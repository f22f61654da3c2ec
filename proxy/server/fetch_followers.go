package server

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
)

// Fetch from followers, as in Kafka (KIP-392, ReplicaManager). The leader redirects a consumer that names its rack to
// an in-sync node of that rack: it responds with PreferredReadReplica and no records. That node serves it from its own
// broker, which only ever gets committed batches. Only nodes with a rack take part, and none if reads are linearizable:
// a follower cannot know what was acknowledged.
//
// If a client returns to the leader at the offset at which it was redirected, the leader serves it: the follower may be
// unreachable for it, or lag, or have a higher log start offset.

// maxRedirected bounds the partitions that a connection remembers.
const maxRedirected = 4096

// useFollowers decides whether this node serves partitions as a follower or, as their leader, redirects the client. rack is the
// client's. It reports whether it serves one as a follower.
func useFollowers(r *request, view *proxy.View, rack string, parts fetchParts) (followed bool) {
	if rack == "" || r.c.srv.cfg.LinearizableReads {
		return false
	}
	known := false
	for _, n := range view.Nodes {
		if n.Rack != rack {
			continue
		}
		if n.ID == view.Self { // this node is in the client's rack, so it serves all that it has
			return serveAsFollower(r, view, parts)
		}
		known = true
	}
	if known {
		redirectToRack(r, view, rack, parts)
		authorizeRedirects(r, parts)
		r.c.clientState.noteRedirects(parts)
	}
	return false
}

// serveAsFollower serves the partitions that another node leads and this one has. It reports whether there are any.
func serveAsFollower(r *request, view *proxy.View, parts fetchParts) (followed bool) {
	for i := range parts {
		p := &parts[i]
		if p.code != kerr.NotLeaderForPartition.Code || p.topic == nil {
			continue
		}
		leader := p.topic.Partitions[p.partition].Leader
		if leader >= 0 && leader != view.Self && r.follows(p) {
			p.code = 0
			p.followed = true
			followed = true
		}
	}
	return followed
}

func (r *request) follows(p *fetchPart) bool { return r.Cluster.Follows(p.topic.At(p.partition)) }

// redirectToRack sets a preferred read replica for the partitions that a node of the rack can serve.
func redirectToRack(r *request, view *proxy.View, rack string, parts fetchParts) {
	state := &r.c.clientState
	var led []*fetchPart
	var keys []proxy.TopicPartition
	for i := range parts {
		p := &parts[i]
		if p.code != 0 {
			continue
		}
		key := p.topic.At(p.partition)
		offset, sent := state.redirected[key]
		if sent && offset == p.offset {
			delete(state.redirected, key)
			continue
		}
		led = append(led, p)
		keys = append(keys, key)
	}

	nodes := view.LiveNodes(r.Listener)
	for i, id := range r.Cluster.ReadReplicas(rack, keys) {
		p := led[i]
		_, live := nodes[id]
		if !live || id == view.Self {
			continue
		}
		// Java ignores a replica that Metadata does not list, and would come back after every Fetch.
		shown, _ := p.topic.Partitions[p.partition].AsShown()
		if state.java && !slices.Contains(shown, id) {
			continue
		}
		// Only the leader can tell whether an offset beyond the end is out of range.
		e, known := r.endsOf(r.Context, p)
		if !known || p.offset < 0 || p.offset > e.end {
			continue
		}
		p.replica = id
		p.ends = e
	}
}

// noteRedirects remembers the offsets at which the client is redirected, so that redirectToRack notices if it returns.
func (s *clientState) noteRedirects(parts fetchParts) {
	for i := range parts {
		p := &parts[i]
		if p.replica == 0 {
			continue
		}
		if s.redirected == nil || len(s.redirected) >= maxRedirected {
			s.redirected = make(map[proxy.TopicPartition]int64)
		}
		s.redirected[p.topic.At(p.partition)] = p.offset
	}
}

// stillServes reports whether, according to v, the local broker's data of a partition may still be passed on.
func (r *request) stillServes(v *proxy.View, p *fetchPart) bool {
	if !p.followed {
		return v.StillLeads(p.topic, p.partition)
	}
	now := v.Topics.Named(p.name)
	return now != nil && now.ID == p.topic.ID && r.follows(p)
}

// confirmEnds has a majority confirm this node's leadership (ReadIndex, Raft section 6.4) if the response could show a stale high
// watermark: always without a lease and, with LinearizableReads, also when the client is at the log end. Records need no
// confirmation, because brokers have only committed ones. It fails the partitions that are not confirmed.
func confirmEnds(r *request, readCommitted bool, parts fetchParts) {
	var unconfirmed []*fetchPart
	var keys []proxy.TopicPartition
	for i := range parts {
		p := &parts[i]
		if p.code == 0 && !p.followed && r.needsConfirmation(readCommitted, p) {
			unconfirmed = append(unconfirmed, p)
			keys = append(keys, p.topic.At(p.partition))
		}
	}
	if len(keys) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()
	for i, ok := range r.Cluster.Confirmed(ctx, r.Arrived, keys) {
		if !ok {
			unconfirmed[i].code = kerr.NotLeaderForPartition.Code
		}
	}
}

func (r *request) needsConfirmation(readCommitted bool, p *fetchPart) bool {
	if !r.Cluster.Leads(p.topic.At(p.partition)) {
		return true
	}
	if !r.c.srv.cfg.LinearizableReads {
		return false
	}
	e, known := r.endsOf(r.Context, p)
	return !known || p.offset >= e.readable(readCommitted) // the client may get no records
}

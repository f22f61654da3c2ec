package server

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
	"lockstep/proxy/rights"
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

// useFollowers decides whether this node serves partitions as a follower or, as their leader, redirects the client.
func (f *fetchState) useFollowers() {
	if f.rack == "" || f.r.c.srv.cfg.LinearizableReads {
		return
	}
	known := false
	for _, n := range f.view.Nodes {
		if n.Rack != f.rack {
			continue
		}
		if n.ID == f.view.Self { // this node is in the client's rack, so it serves all that it has
			f.follow()
			return
		}
		known = true
	}
	if known {
		f.redirectToRack(f.rack)
	}
}

// follow serves the partitions that another node leads and this one has.
func (f *fetchState) follow() {
	for i := range f.parts {
		p := &f.parts[i]
		if p.code != kerr.NotLeaderForPartition.Code || p.topic == nil {
			continue
		}
		if leader := p.topic.Partitions[p.partition].Leader; leader >= 0 && leader != f.view.Self && f.follows(p) {
			p.code, p.followed, f.followed = 0, true, true
		}
	}
}

func (f *fetchState) follows(p *fetchPart) bool { return f.r.Cluster.Follows(p.topic.At(p.partition)) }

// redirectToRack sets a preferred read replica for the partitions that a node of the rack can serve.
func (f *fetchState) redirectToRack(rack string) {
	c := f.r.c
	var led []*fetchPart
	var keys []proxy.TopicPartition
	for i := range f.parts {
		p := &f.parts[i]
		if p.code != 0 {
			continue
		}
		key := p.topic.At(p.partition)
		if offset, sent := c.clientState.redirected[key]; sent && offset == p.offset {
			delete(c.clientState.redirected, key)
			continue
		}
		led, keys = append(led, p), append(keys, key)
	}
	nodes := f.view.LiveNodes(f.r.Listener)
	var names []string
	for i, id := range f.r.Cluster.ReadReplicas(rack, keys) {
		p := led[i]
		if _, live := nodes[id]; !live || id == f.view.Self {
			continue
		}
		// Java ignores a replica that Metadata does not list, and would come back after every Fetch.
		if shown, _ := p.topic.Partitions[p.partition].AsShown(); c.clientState.java && !slices.Contains(shown, id) {
			continue
		}
		// Only the leader can tell whether an offset beyond the end is out of range.
		e, known := f.endsOf(f.r.Context, p)
		if !known || p.offset < 0 || p.offset > e.end {
			continue
		}
		p.replica, p.ends = id, e
		names = append(names, p.name)
	}
	// An unauthorized client must not learn the log end offset, so it is not redirected; the broker rejects it.
	allowed := f.r.May().Topics(f.r.Context, names)
	for i, p := range led {
		if !allowed.May(rights.Read, p.name).Yes() {
			p.replica = 0
		}
		if p.replica == 0 {
			continue
		}
		if c.clientState.redirected == nil || len(c.clientState.redirected) >= maxRedirected {
			c.clientState.redirected = make(map[proxy.TopicPartition]int64)
		}
		c.clientState.redirected[keys[i]] = p.offset
	}
}

// stillServes reports whether, according to v, the local broker's data of a partition may still be passed on.
func (f *fetchState) stillServes(v *proxy.View, p *fetchPart) bool {
	if !p.followed {
		return v.StillLeads(p.topic, p.partition)
	}
	now := v.Topics[p.name]
	return now != nil && now.ID == p.topic.ID && f.follows(p)
}

// confirmEnds has a majority confirm this node's leadership (ReadIndex, Raft section 6.4) if the response could show a stale high
// watermark: always without a lease and, with LinearizableReads, also when the client is at the log end. Records need no
// confirmation, because brokers have only committed ones.
func (f *fetchState) confirmEnds() {
	var unconfirmed []*fetchPart
	var keys []proxy.TopicPartition
	for i := range f.parts {
		p := &f.parts[i]
		if p.code != 0 || p.followed {
			continue
		}
		if key := p.topic.At(p.partition); !f.r.Cluster.Leads(key) || f.r.c.srv.cfg.LinearizableReads && f.atEnd(p) {
			unconfirmed, keys = append(unconfirmed, p), append(keys, key)
		}
	}
	if len(keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(f.r.Context, endOffsetTimeout)
	defer cancel()
	for i, ok := range f.r.Cluster.Confirmed(ctx, f.r.Arrived, keys) {
		if !ok {
			unconfirmed[i].code = kerr.NotLeaderForPartition.Code
		}
	}
}

// atEnd reports whether the client may get no records of a partition.
func (f *fetchState) atEnd(p *fetchPart) bool {
	e, known := f.endsOf(f.r.Context, p)
	return !known || p.offset >= f.readable(e)
}

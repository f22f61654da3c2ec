package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// Reads from followers, as Kafka has them (KIP-392, ReplicaManager). The leader sends a
// consumer that names its rack to an in-sync node of that rack, by PreferredReadReplica and
// without records. That node serves it from its own broker, to which nothing uncommitted is
// ever written. Only nodes with a rack take part, and none if reads are linearizable: a
// follower cannot know what was acknowledged.
//
// If a client comes back to the leader at the offset at which it was sent away, the leader
// serves it. It may not reach the follower, or the follower's log may lag or start later.

// maxSentAway bounds the partitions that a connection remembers.
const maxSentAway = 4096

// useFollowers decides whether this node serves partitions as a follower, or as their leader
// sends the client away.
func (f *fetching) useFollowers() {
	if len(f.req.Rack) == 0 || f.r.c.srv.cfg.LinearizableReads {
		return
	}
	rack, known := string(f.req.Rack), false
	for _, n := range f.view.Nodes {
		if n.Rack != rack {
			continue
		}
		if n.ID == f.view.Self { // the client reads here what this node has, also what it leads
			f.follow()
			return
		}
		known = true
	}
	if known {
		f.redirectToRack(rack)
	}
}

// follow serves the partitions that another node leads and this one has.
func (f *fetching) follow() {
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

func (f *fetching) follows(p *fetchPart) bool { return f.r.Cluster.Follows(p.topic.At(p.partition)) }

// redirectToRack names another node for the partitions that one of the rack has.
func (f *fetching) redirectToRack(rack string) {
	c := f.r.c
	var led []*fetchPart
	var keys []proxy.TopicPartition
	for i := range f.parts {
		p := &f.parts[i]
		if p.code != 0 {
			continue
		}
		key := p.topic.At(p.partition)
		if offset, sent := c.habits.sentAway[key]; sent && offset == p.offset {
			delete(c.habits.sentAway, key)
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
		// Beyond the end only the leader can judge.
		e, known := f.endsOf(f.r.Context, p)
		if !known || p.offset < 0 || p.offset > e.end {
			continue
		}
		p.replica, p.ends = id, e
		names = append(names, p.name)
	}
	// The broker refuses a client that may not read, which must not learn the log's end.
	allowed := f.r.May().Topics(f.r.Context, names)
	for i, p := range led {
		if !allowed.May(rights.Read, p.name).Yes() {
			p.replica = 0
		}
		if p.replica == 0 {
			continue
		}
		if c.habits.sentAway == nil || len(c.habits.sentAway) >= maxSentAway {
			c.habits.sentAway = make(map[proxy.TopicPartition]int64)
		}
		c.habits.sentAway[keys[i]] = p.offset
	}
}

// stillServes reports whether the local broker's answer about a partition may be passed on,
// by v.
func (f *fetching) stillServes(v *proxy.View, p *fetchPart) bool {
	if !p.followed {
		return v.StillLeads(p.topic, p.partition)
	}
	now := v.Topics[p.name]
	return now != nil && now.ID == p.topic.ID && f.follows(p)
}

// confirmEnds has a majority confirm that this node leads (ReadIndex, Raft section 6.4), where
// the answer could show a high watermark that another leader has passed. A leader without a
// lease always asks. With LinearizableReads every leader asks before it tells a client that it has
// reached the end. Records need no confirmation, because brokers have only committed ones.
func (f *fetching) confirmEnds() {
	var doubted []*fetchPart
	var keys []proxy.TopicPartition
	for i := range f.parts {
		p := &f.parts[i]
		if p.code != 0 || p.followed {
			continue
		}
		if key := p.topic.At(p.partition); !f.r.Cluster.Leads(key) || f.r.c.srv.cfg.LinearizableReads && f.atEnd(p) {
			doubted, keys = append(doubted, p), append(keys, key)
		}
	}
	if len(keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(f.r.Context, endOffsetTimeout)
	defer cancel()
	for i, ok := range confirmed(ctx, &f.r.Request, keys) {
		if !ok {
			doubted[i].code = kerr.NotLeaderForPartition.Code
		}
	}
}

// atEnd reports whether the client may get no records of a partition.
func (f *fetching) atEnd(p *fetchPart) bool {
	e, known := f.endsOf(f.r.Context, p)
	return !known || p.offset >= f.readable(e)
}

// confirmed reports for each partition whether a majority confirms that this node leads it.
func confirmed(ctx context.Context, r *client.Request, partitions []proxy.TopicPartition) []bool {
	if len(partitions) == 0 {
		return nil
	}
	return r.Cluster.Confirmed(ctx, partitions)
}

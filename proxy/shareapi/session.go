package shareapi

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// maxUnknown bounds a session's partitions that this node does not know. Some are kept, because this node's metadata may be
// stale, and a client sends each partition only once per session.
const maxUnknown = 1024

// session has the partitions that a member reads.
type session struct {
	proxy.ShareSession
	epoch int32 // of its next request
	parts []part
	bytes int64 // that it is charged
}

// place is a partition as clients name it.
type place struct {
	topicID   [16]byte
	partition int32
}

// part is a partition in one request.
type part struct {
	place
	topic *proxy.Topic // nil if it does not have the partition
	code  int16        // why it is not served

	acks     []ackBatch
	acked    <-chan int16 // nil without acks
	delivery proxy.Delivery
}

func (p *part) at() proxy.TopicPartition { return p.topic.At(p.partition) }

func (s *session) forget(match func(*part) bool) {
	s.parts = slices.DeleteFunc(s.parts, func(p part) bool {
		gone := match(&p)
		if gone && p.topic != nil {
			s.Forget(p.at())
		}
		return gone
	})
}

// keep sets the session's partitions, rotated by one so that each is served first in turn.
func (s *session) keep(parts []*part) {
	s.parts = nil
	unknown := 0
	for i := range parts {
		p := parts[(i+1)%len(parts)]
		if p.topic == nil {
			unknown++
		}
		if p.topic != nil || unknown <= maxUnknown {
			s.parts = append(s.parts, part{place: p.place, topic: p.topic})
		}
	}
}

// parts is an ordered set of partitions.
type parts struct {
	all []*part
	at  map[place]*part
}

func (ps *parts) of(at place) *part {
	if ps.at == nil {
		ps.at = make(map[place]*part)
	}
	if ps.at[at] == nil {
		ps.at[at] = &part{place: at}
		ps.all = append(ps.all, ps.at[at])
	}
	return ps.at[at]
}

// authorize decides which partitions the client may read here. Java's client throws on most other error codes.
func (ps *parts) authorize(r *client.Request) {
	ids := make([][16]byte, len(ps.all))
	for i, p := range ps.all {
		ids[i] = p.topicID
	}
	names, unknown := r.NamesOf(ids)
	v := r.ViewServing(r.Cluster.View, func(yield func(string, int32) bool) {
		for i, p := range ps.all {
			if names[i] != "" && !yield(names[i], p.partition) {
				return
			}
		}
	})
	allowed := r.May().Topics(r.Context, slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" }))
	for i, p := range ps.all {
		p.topic, p.code = v.Serves(names[i], p.partition)
		if names[i] == "" || p.topic != nil && p.topic.KafkaID != p.topicID {
			p.topic = nil
			p.code = unknown
			continue
		}
		p.code = cmp.Or(allowed.May(rights.Read, names[i]).Code(kerr.NotLeaderForPartition), p.code)
	}
}

// byTopic groups partitions, as responses have them.
func byTopic(all []*part) (topics [][]*part) {
	at := make(map[[16]byte]int)
	for _, p := range all {
		i, seen := at[p.topicID]
		if !seen {
			i = len(topics)
			at[p.topicID] = i
			topics = append(topics, nil)
		}
		topics[i] = append(topics[i], p)
	}
	return topics
}

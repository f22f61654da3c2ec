package consumers

import (
	"encoding/binary"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/codec"
)

// A streams group (KIP-1071) has ModernMembers and a topology. Only the coordinator decodes the topology, and maps a member's
// partitions to tasks. The encoding:
//
//	of a group   bytes topology, string the member that asked for a shutdown
//	of a member  string process, host, number port, topology epoch, count tags: string key, value

// StreamsMember is what a member of a streams group reports about itself. It is never modified.
type StreamsMember struct {
	Process       string
	Endpoint      Endpoint // for interactive queries; without a host if there is none
	TopologyEpoch int32
	Tags          []Tag
}

// Endpoint is Kafka Streams' application.server.
type Endpoint struct {
	Host string
	Port uint16
}

// Tag is one of Kafka Streams' client.tag configs.
type Tag struct{ Key, Value string }

// UpdateType returns the kind of update that changes a group's Members.
func (g *Group) UpdateType() UpdateType {
	switch {
	case g.Shared != nil:
		return ShareGroupUpdate
	case g.Members != nil && g.Members.Topology != nil:
		return StreamsGroupUpdate
	}
	return ConsumerGroupUpdate
}

// topologyAfter returns a group's topology after an update, nil if it is no streams group then. A group changes
// its type only while it has no members.
func (g *Group) topologyAfter(env Env, a *UpdateMembers) ([]byte, Result) {
	streams := a.Type == StreamsGroupUpdate
	occupied := g.Members.Size() > 0
	switch {
	case streams && !env.Streams:
		return nil, rejected(kerr.InvalidRequest.Code, "not every node knows streams groups yet")
	case occupied && streams != (g.UpdateType() == StreamsGroupUpdate):
		return nil, otherType()
	case occupied:
		return g.Members.Topology, Result{}
	case streams && len(a.Topology) == 0:
		return nil, rejected(kerr.InvalidRequest.Code, "the first member of a streams group brings its topology")
	}
	return a.Topology, Result{}
}

func (m *StreamsMember) appendTo(b []byte) []byte {
	b = codec.AppendString(codec.AppendString(b, m.Process), m.Endpoint.Host)
	b = binary.AppendUvarint(codec.AppendNumbers(b, int64(m.Endpoint.Port), int64(m.TopologyEpoch)), uint64(len(m.Tags)))
	for _, tag := range m.Tags {
		b = codec.AppendString(codec.AppendString(b, tag.Key), tag.Value)
	}
	return b
}

func readStreamsMember(r *codec.Reader) *StreamsMember {
	m := &StreamsMember{Process: r.String("process"), Endpoint: Endpoint{r.String("host"), uint16(r.Number("port", math.MaxUint16))},
		TopologyEpoch: r.Int31("topology epoch")}
	for range r.Each("tags", 2) {
		m.Tags = append(m.Tags, Tag{r.String("tag"), r.String("tag")})
	}
	return m
}

// checkMember fails unless all members of a streams group, and only they, have a StreamsMember.
func checkMember(r *codec.Reader, m *ModernMember, streams bool) {
	if (m.Streams != nil) != streams {
		r.Fail("member %q is of another type than its group", m.ID)
	}
}

package consumers

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lockstep/fsm/codec"
	"lockstep/fsm/sharestate"
)

// The share groups and group configs of a state. A map is a count, then keys and values, sorted by key.
// The members of share groups are encoded with those of consumer groups.
//
//	share groups  map: string name, map: number topic, state epoch, number of partitions,
//	              map: number partition, state epoch, start offset plus 1
//	configs       map: string group, map: string name, string value

// ShareGroups returns the topics of each share group.
func (s *State) ShareGroups() map[string]SharedTopics {
	all := make(map[string]SharedTopics)
	for name, g := range s.index.withoutOffsets {
		if g.Shared != nil {
			all[name] = g.Shared
		}
	}
	return all
}

// HasShares says whether AppendShares has anything to write.
func (s *State) HasShares() bool { return len(s.Configs) > 0 || len(s.ShareGroups()) > 0 }

func appendMap[K cmp.Ordered, V any](b []byte, m map[K]V, one func([]byte, K, V) []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(m)))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		b = one(b, k, m[k])
	}
	return b
}

func readMap[K cmp.Ordered, V any](r *codec.Reader, what string, one func() (K, V)) map[K]V {
	m := make(map[K]V)
	var last K
	for i := range r.Each(what, 2) {
		k, v := one()
		if i > 0 && k <= last {
			r.Fail("%s are not sorted", what)
		}
		m[k] = v
		last = k
	}
	return m
}

// AppendShares encodes what AppendTo leaves out.
func (s *State) AppendShares(b []byte) []byte {
	b = appendMap(b, s.ShareGroups(), func(b []byte, name string, topics SharedTopics) []byte {
		return appendMap(codec.AppendString(b, name), topics, appendSharedTopic)
	})
	return appendMap(b, s.Configs, func(b []byte, group string, config map[string]string) []byte {
		return appendMap(codec.AppendString(b, group), config, func(b []byte, name, value string) []byte {
			return codec.AppendString(codec.AppendString(b, name), value)
		})
	})
}

func appendSharedTopic(b []byte, id uint64, t *SharedTopic) []byte {
	b = codec.AppendNumbers(t.StateEpoch.AppendTo(binary.AppendUvarint(b, id)), int64(t.Partitions))
	return appendMap(b, t.Starts, func(b []byte, partition int32, at Start) []byte {
		return binary.AppendUvarint(at.StateEpoch.AppendTo(codec.AppendNumbers(b, int64(partition))), uint64(at.Offset)+1)
	})
}

// ReadShares reads what AppendShares wrote, after Read.
func (s *State) ReadShares(r *codec.Reader, env Env) {
	groups := readMap(r, "share groups", func() (string, SharedTopics) {
		return r.String("share group"), readMap(r, "topics", func() (uint64, *SharedTopic) { return readSharedTopic(r, env) })
	})
	for name, topics := range groups {
		if g := s.Groups[name]; g != nil && g.Members != nil && g.Members.Topology == nil && len(g.Offsets) == 0 {
			g.Shared = topics
		} else {
			r.Fail("topics of %q, which is not a share group", name)
		}
	}
	s.Configs = readMap(r, "groups with configs", func() (string, map[string]string) {
		return r.String("group"), readMap(r, "configs", func() (string, string) { return r.String("name"), r.String("value") })
	})
}

func readSharedTopic(r *codec.Reader, env Env) (uint64, *SharedTopic) {
	id := r.Number("topic", math.MaxUint64)
	if env.Partitions(id) == 0 {
		r.Fail("a share group has topic %d, which the catalog does not have", id)
	}
	return id, &SharedTopic{sharestate.ReadStateEpoch(r), r.Int31("partitions"), readMap(r, "start offsets", func() (int32, Start) {
		return r.Int31("partition"), Start{sharestate.ReadStateEpoch(r), int64(r.Number("start offset", math.MaxInt64+1) - 1)}
	})}
}

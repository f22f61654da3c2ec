package fsm

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
)

// An adopted topic's committed offsets may not fit one Raft entry. They are then proposed in parts and buffered with the reserved
// topic id, invisible to clients. AdoptTopic commits them; if the reservation ends without it, they are dropped.

// RestoreLevel is the feature level of AdoptGroups and RestoreAccess.
const RestoreLevel = 10

// AdoptGroups is one part of an adopted topic's group offsets and configs. It is never modified.
type AdoptGroups struct {
	Topic   uint64                  `json:"topic"` // a reserved topic id
	Offsets []GroupOffsets          `json:"offsets,omitempty"`
	Configs []consumers.GroupConfig `json:"configs,omitempty"`
}

// GroupOffsets are AdoptedOffsets of one group.
type GroupOffsets struct {
	Group   []byte            `json:"group"`
	Share   bool              `json:"share,omitempty"`
	Offsets []PartitionOffset `json:"offsets"`
}

// PartitionOffset has short keys, because a snapshot may hold millions.
type PartitionOffset struct {
	Partition int32  `json:"p"`
	Offset    int64  `json:"o"`
	Metadata  []byte `json:"m,omitempty"`
}

func belowRestoreLevel() Result {
	return rejected(kerr.InvalidRequest.Code, "this needs feature level %d", RestoreLevel)
}

func (c *Catalog) bufferAdoptedGroups(a *AdoptGroups) Result {
	if c.FeatureLevel < RestoreLevel {
		return belowRestoreLevel()
	}
	if _, ok := c.names.reserved.names[a.Topic]; !ok {
		return rejected(CodeNotReserved, "topic id %d is not reserved", a.Topic)
	}
	c.names.reserved.groups[a.Topic] = append(c.names.reserved.groups[a.Topic], a)
	return Result{}
}

// adoptGroups stores the offsets and configs of an adoption's groups, beginning with the earlier parts.
func (c *Catalog) adoptGroups(a *AdoptTopic, env consumers.Env) {
	adopt := func(group string, share bool, o PartitionOffset) {
		tp := TP{Topic: a.Topic, Partition: o.Partition}
		if !share {
			c.Consumers.AdoptOffset(env, group, consumers.OffsetToCommit{TP: tp, Offset: o.Offset, Metadata: string(o.Metadata)})
		} else if log := a.Adopted.partition(o.Partition); log != nil { // a start offset beyond the log end would skip new records
			c.Consumers.AdoptStartOffset(env, group, consumers.StartOffset{TP: tp, Offset: min(o.Offset, log.End)})
		}
	}
	var configs []consumers.GroupConfig
	for _, part := range c.names.reserved.groups[a.Topic] {
		for _, g := range part.Offsets {
			name := string(g.Group)
			for _, o := range g.Offsets {
				adopt(name, g.Share, o)
			}
		}
		configs = append(configs, part.Configs...)
	}
	delete(c.names.reserved.groups, a.Topic)
	for _, o := range a.Offsets {
		adopt(string(o.Group), o.Share, PartitionOffset{o.Partition, o.Offset, o.Metadata})
	}
	for _, config := range append(configs, a.GroupConfigs...) {
		c.Consumers.AdoptConfig(env, config)
	}
}

// reservedParts returns all parts, by topic and then in their order.
func (c *Catalog) reservedParts() (all []*AdoptGroups) {
	for _, id := range slices.Sorted(maps.Keys(c.names.reserved.groups)) {
		all = append(all, c.names.reserved.groups[id]...)
	}
	return all
}

// size estimates the bytes of the encoding, and errs on the high side.
func (a *AdoptGroups) size() int {
	n := 64
	for _, g := range a.Offsets {
		n += 64 + 2*len(g.Group)
		for _, o := range g.Offsets {
			n += 48 + 2*len(o.Metadata)
		}
	}
	for _, c := range a.Configs {
		n += 2*len(c.Group) + 192*len(c.Set)
	}
	return n
}

// InParts moves the offsets and group configs into parts of about the given size. It returns nil if they fit one part.
func (a *AdoptTopic) InParts(bytes int) (parts []*AdoptGroups) {
	var part *AdoptGroups
	room := 0
	whole := 0
	take := func(more *AdoptGroups) {
		if room <= 0 {
			part = &AdoptGroups{Topic: a.Topic}
			room = bytes
			parts = append(parts, part)
		}
		part.Offsets = append(part.Offsets, more.Offsets...)
		part.Configs = append(part.Configs, more.Configs...)
		room -= more.size()
	}
	slices.SortStableFunc(a.Offsets, func(x, y AdoptedOffset) int { return slices.Compare(x.Group, y.Group) })
	for i, o := range a.Offsets {
		one := PartitionOffset{o.Partition, o.Offset, o.Metadata}
		whole += 2 * len(o.Group) // AdoptTopic names the group each time
		if room <= 0 || o.Share != a.Offsets[i-1].Share || !slices.Equal(o.Group, a.Offsets[i-1].Group) {
			take(&AdoptGroups{Offsets: []GroupOffsets{{o.Group, o.Share, []PartitionOffset{one}}}})
			continue
		}
		last := &part.Offsets[len(part.Offsets)-1]
		last.Offsets = append(last.Offsets, one)
		room -= 48 + 2*len(o.Metadata)
	}
	for _, c := range a.GroupConfigs {
		take(&AdoptGroups{Configs: []consumers.GroupConfig{c}})
	}
	if len(parts) <= 1 && whole <= bytes {
		return nil
	}
	a.Offsets = nil
	a.GroupConfigs = nil
	return parts
}

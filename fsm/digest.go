package fsm

import (
	"maps"
	"slices"
)

// DigestVersion changes whenever Digest gives another result for some state. Nodes compare only digests of one version.
const DigestVersion = 1

// Digest returns a hash of the state, by which nodes find out whether they have applied the same entries.
//
// It covers only what every release computes alike and keeps in its snapshots, because one node may have replayed entries that
// another has restored from an older release's snapshot. The replicated clock stands in for the rest: nearly every entry
// advances it. The hashes of a map's elements are added up, so nothing needs to be sorted.
func (g *Group) Digest() uint64 {
	var partitions, topics, shares digest
	for tp, p := range g.Partitions {
		partitions += digestOf(tp).add(uint64(p.NextOffset), p.Hash, uint64(p.LogStart))
	}
	for id, o := range g.Topics {
		topics += digest(0).add(id).text(o.Name)
	}
	for tp, byGroup := range g.SharePartitions {
		for name, s := range byGroup {
			shares += digestOf(tp).text(name).add(uint64(s.Start))
		}
	}

	d := digest(0).add(g.Index, uint64(g.ClockMs), uint64(g.Recovery), uint64(partitions), uint64(topics), uint64(shares))
	if c := g.Catalog; c != nil {
		d = d.add(uint64(c.FeatureLevel), c.counters.nextTopic, uint64(c.counters.nextProducer))
		d = d.add(c.topicsDigest(), c.nodesDigest(), c.offsetsDigest(), c.transactionsDigest())
		d = d.text(string(c.Access.AppendTo(nil, true)))
	}
	return uint64(d)
}

func (c *Catalog) topicsDigest() (sum uint64) {
	for id, t := range c.Topics {
		var config digest
		for name, value := range t.Config {
			config += digest(0).text(name).text(value)
		}
		sum += uint64(digest(0).add(id, uint64(len(t.Groups)), uint64(t.Opened), uint64(config)).text(t.Name).text(string(t.State)))
	}
	return sum
}

func (c *Catalog) nodesDigest() (sum uint64) {
	for id, n := range c.Nodes {
		sum += uint64(digest(0).add(uint64(id)).text(n.Incarnation).text(string(n.State)))
	}
	return sum
}

func (c *Catalog) offsetsDigest() (sum uint64) {
	for name, group := range c.Consumers.Groups {
		named := digest(0).text(name)
		for tp, committed := range group.Offsets {
			sum += uint64(named.add(tp.Topic, uint64(tp.Partition), uint64(committed.Offset)))
		}
	}
	return sum
}

func (c *Catalog) transactionsDigest() (sum uint64) {
	for t := range c.Transactions.All() {
		sum += uint64(digest(0).text(t.Name).add(uint64(t.Producer), uint64(t.Epoch), uint64(t.State)))
	}
	return sum
}

// digest is a running hash. It detects accidents, not forgeries.
type digest uint64

func digestOf(tp TP) digest { return digest(0).add(tp.Topic, uint64(tp.Partition)) }

func (d digest) add(numbers ...uint64) digest {
	for _, n := range numbers {
		d = (d ^ digest(n)) + 0x9e3779b97f4a7c15
		d = (d ^ d>>30) * 0xbf58476d1ce4e5b9
		d = (d ^ d>>27) * 0x94d049bb133111eb
		d ^= d >> 31
	}
	return d
}

func (d digest) text(s string) digest {
	for i := range len(s) {
		d = (d ^ digest(s[i])) * 0x100000001b3
	}
	return d.add(uint64(len(s)))
}

// Difference is what a broker may hold wrongly, because it was written by a state machine that has diverged.
type Difference struct {
	Partitions []TP              `json:"partitions,omitempty"` // whose logs have other records; sorted
	Topics     map[uint64]string `json:"topics,omitempty"`     // that only the diverged state has, with their names
}

// With returns the union of two differences.
func (d Difference) With(other Difference) Difference {
	union := Difference{Partitions: slices.Concat(d.Partitions, other.Partitions), Topics: make(map[uint64]string)}
	slices.SortFunc(union.Partitions, TP.Compare)
	union.Partitions = slices.Compact(union.Partitions)

	maps.Copy(union.Topics, d.Topics)
	maps.Copy(union.Topics, other.Topics)
	return union
}

// DifferenceFrom compares a diverged state with the right one at the same index.
func (g *Group) DifferenceFrom(right *Group) Difference {
	d := Difference{Topics: make(map[uint64]string)}
	for tp, p := range g.Partitions {
		r := right.Partitions[tp]
		sameEnd := r != nil && r.NextOffset == p.NextOffset && r.Hash == p.Hash
		if p.NextOffset > 0 && (!sameEnd || r.LogStart < p.LogStart) {
			d.Partitions = append(d.Partitions, tp)
		}
	}
	slices.SortFunc(d.Partitions, TP.Compare)

	for id, o := range g.Topics {
		if !right.HasTopic(id, o.Name) {
			d.Topics[id] = o.Name
		}
	}
	if g.Catalog != nil {
		for id, t := range g.Catalog.Topics {
			if t.State != TopicDeleting && !right.Catalog.HasTopic(id, t.Name) {
				d.Topics[id] = t.Name
			}
		}
	}
	return d
}

// HasTopic reports whether the group has partitions of a topic with that id and that name.
func (g *Group) HasTopic(id uint64, name string) bool {
	return g.Topics[id] != nil && g.Topics[id].Name == name
}

// HasTopic reports whether the catalog has a topic with that id and that name.
func (c *Catalog) HasTopic(id uint64, name string) bool {
	return c.Topics[id] != nil && c.Topics[id].Name == name
}

// ContradictedBy returns the partitions whose logs a later state cannot have continued, sorted. It finds only some of them: a
// later state has few hashes of earlier offsets.
func (g *Group) ContradictedBy(later *Group) (contradicted []TP) {
	for tp, p := range g.Partitions {
		l := later.Partitions[tp]
		if l == nil || later.Index < g.Index || l.truncateIndex != p.truncateIndex {
			continue
		}

		i, found := slices.BinarySearchFunc(l.HashPoints, p.NextOffset, compareOffset)
		endDiffers := l.NextOffset == p.NextOffset && l.Hash != p.Hash
		pointDiffers := found && l.HashPoints[i].Hash != p.Hash
		if l.NextOffset < p.NextOffset || endDiffers || pointDiffers {
			contradicted = append(contradicted, tp)
		}
	}
	slices.SortFunc(contradicted, TP.Compare)
	return contradicted
}

// PartitionsOf returns the partitions that the commands of an entry name.
func PartitionsOf(entry []byte) (named []TP, err error) {
	results, err := NewGroup(CatalogGroup+1).ApplyInTerm(0, 1, entry) // no partition is open, and each rejection names one
	for i := range results {
		if tp := results[i].TP; tp != (TP{}) {
			named = append(named, tp)
		}
	}
	return named, err
}

package decisions

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

// When all nodes fail at once, their brokers' tables end at different commits. A new cluster may take each topic from another
// broker, so it must decide from all tables. It merges them for each topic, and gets the same decisions each time, because no
// node changes an earlier cluster's rows while a topic waits for them.

// Excerpt is what one broker knows of an earlier cluster's transactions in one topic. It is a peer message.
type Excerpt struct {
	Clock EarlierClock `json:"clock,omitzero"`
	// KafkaID is the topic's id in the earlier cluster. It is empty if the broker has no note of the topic.
	KafkaID string `json:"kafka_id,omitempty"`
	// HadOneNode says that the broker has every acknowledged record.
	HadOneNode bool `json:"had_one_node,omitempty"`
	// HasUnlisted says that the broker knows some of the earlier cluster's commits only from their markers.
	HasUnlisted bool `json:"has_unlisted,omitempty"`

	Producers map[int64]excerptProducer `json:"producers,omitempty"`
	Offsets   []fsm.AdoptedOffset       `json:"offsets,omitempty"`
	// Logged is the last state of each producer in the partitions of the broker's copy.
	Logged []broker.Producer `json:"logged,omitempty"`
}

type excerptProducer struct {
	Committed turns    `json:"committed"`
	ID        string   `json:"transactional_id,omitempty"`
	Groups    []string `json:"groups,omitempty"`
	// Awaited has the turns whose markers the broker may lack, by topic and partition.
	Awaited map[string]map[int32]int16 `json:"awaited,omitempty"`
}

// Excerpt returns the table's part of an Excerpt. It has every producer, because another broker's copy may need any decision.
func (t Table) Excerpt(info broker.TopicInfo, clock EarlierClock) Excerpt {
	e := Excerpt{Clock: clock, Producers: make(map[int64]excerptProducer)}
	for id, p := range t.producers {
		awaited := make(map[string]map[int32]int16)
		for name, topic := range p.Topics {
			awaited[name] = make(map[int32]int16)
			for partition, m := range topic.Partitions {
				awaited[name][partition] = m.Turn
			}
		}
		e.Producers[id] = excerptProducer{p.Committed, p.ID, p.Groups, awaited}
		e.HasUnlisted = e.HasUnlisted || len(p.Unlisted) > 0 && p.Cluster == clock.Cluster
	}

	for _, o := range t.OffsetsIn(info) {
		e.Offsets = append(e.Offsets, fsm.AdoptedOffset{Group: []byte(o.Group), Partition: o.Partition, Offset: o.Offset, Metadata: []byte(o.Metadata)})
	}
	return e
}

// Excerpts are those of all brokers for one topic, by node.
type Excerpts map[int32]Excerpt

// HadTransactions reports whether any broker has stored a decision of an earlier cluster.
func (all Excerpts) HadTransactions() bool {
	for _, e := range all {
		if e.Clock != (EarlierClock{}) || len(e.Offsets) > 0 {
			return true
		}
	}
	return false
}

// Newest returns the node whose broker has followed the earlier cluster longest, or the first of several. nodes is not empty.
func (all Excerpts) Newest(nodes []int32) int32 {
	newest := nodes[0]
	for _, id := range nodes[1:] {
		best := all[newest]
		e := all[id]
		if e.KafkaID != "" && e.Clock != (EarlierClock{}) && (best.Clock == EarlierClock{} || best.Clock.isBefore(e.Clock)) {
			newest = id
		}
	}
	return newest
}

// Merged is what all brokers together know of an earlier cluster's transactions in one topic. It is a peer message.
type Merged struct {
	Committed map[int64]turns `json:"committed,omitempty"` // by producer
	// Offsets replace those of the source broker's coordinator.
	Offsets []fsm.AdoptedOffset `json:"offsets,omitempty"`
}

// Table returns a table that has only the decisions.
func (m Merged) Table() Table {
	t := newTable()
	for id, committed := range m.Committed {
		t.producers[id] = &producer{Committed: committed}
	}
	return t
}

// Merge returns the decisions for the copy of the node source. A transaction is committed if any broker has stored that.
func (all Excerpts) Merge(source int32) Merged {
	m := Merged{Committed: make(map[int64]turns), Offsets: all.newestOffsets(source)}
	for _, e := range all {
		for id, p := range e.Producers {
			m.Committed[id] = m.Committed[id].union(p.Committed)
		}
	}
	return m
}

// newestOffsets returns the source's stored offsets, updated from the newest tables. Several commits may share a value of the
// clock, so the highest offset wins among those tables.
func (all Excerpts) newestOffsets(source int32) []fsm.AdoptedOffset {
	keyOf := func(o fsm.AdoptedOffset) offsetKey { return offsetKey{group: string(o.Group), partition: o.Partition} }
	newest := make(map[offsetKey]fsm.AdoptedOffset)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if all.isBehind(id) || !all[id].isSameTopic(all[source]) {
			continue
		}
		for _, o := range all[id].Offsets {
			if other, has := newest[keyOf(o)]; !has || other.Offset < o.Offset {
				newest[keyOf(o)] = o
			}
		}
	}

	for _, o := range all[source].Offsets {
		if _, has := newest[keyOf(o)]; !has {
			newest[keyOf(o)] = o
		}
	}
	return slices.SortedFunc(maps.Values(newest), func(a, b fsm.AdoptedOffset) int {
		return cmp.Or(bytes.Compare(a.Group, b.Group), cmp.Compare(a.Partition, b.Partition))
	})
}

func (all Excerpts) isBehind(id int32) bool {
	for _, other := range all {
		if all[id].Clock.isBefore(other.Clock) {
			return true
		}
	}
	return false
}

// isSameTopic is false if the topic was deleted and created again between the ends of two brokers.
func (e Excerpt) isSameTopic(other Excerpt) bool {
	return e.KafkaID == "" || other.KafkaID == "" || e.KafkaID == other.KafkaID
}

// FindPartial returns the committed transactions of which the copy of the node source may have only a part, sorted by
// transactional id. The result is the same before and after an adoption has written their markers.
func (all Excerpts) FindPartial(source int32, topic string) []Partial {
	if all[source].HadOneNode {
		return nil
	}
	seen := make(map[int64]map[place]broker.Producer)
	for _, last := range all[source].Logged {
		if seen[last.ID] == nil {
			seen[last.ID] = make(map[place]broker.Producer)
		}
		if lacksClustersMarker(last) {
			last.OpenFrom = max(last.OpenFrom, 0)
		}
		seen[last.ID][place{topic, last.Partition}] = last
	}

	byID := make(map[string]Partial)
	if all[source].HasUnlisted { // nothing shows a partition that has none of their records
		byID[""] = Partial{}
	}
	for id, p := range all.awaitedIn(topic) {
		if lacking := p.lacking(seen[id]); len(lacking) > 0 {
			byID[p.ID] = Partial{p.ID, sortedOnce(byID[p.ID].Partitions, lacking), sortedOnce(byID[p.ID].Groups, p.Groups)}
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b Partial) int { return cmp.Compare(a.ID, b.ID) })
}

// AwaitedTopics returns the topics in which a broker may lack a commit marker, sorted.
func (all Excerpts) AwaitedTopics() (names []string) {
	for _, e := range all {
		for _, p := range e.Producers {
			names = slices.AppendSeq(names, maps.Keys(p.Awaited))
		}
	}
	return sortedOnce(names, nil)
}

// FindPartialWithout returns the committed transactions that have written to a topic that no broker has.
func (all Excerpts) FindPartialWithout(lost string) []Partial {
	tables := make(Excerpts)
	for id, e := range all {
		tables[id] = Excerpt{Producers: e.Producers}
	}
	return tables.FindPartial(0, lost)
}

// lacksClustersMarker tells a node's marker, which proves that all records precede it, from that of Committer.CommitHanging. Only
// the former raises the producer's epoch above that of the records.
func lacksClustersMarker(last broker.Producer) bool {
	lowest, _ := writerOf(last).MarkerEpochs(partlog.MarkerAttempts - 1)
	return last.Epoch < lowest
}

// awaitedIn returns the producers, each with its last committed transaction in each partition. A table forgets a partition when its
// own broker has the marker, so the logs count too.
func (all Excerpts) awaitedIn(topic string) map[int64]*producer {
	merged := make(map[int64]*producer)
	for _, e := range all {
		for id, row := range e.Producers {
			if merged[id] == nil {
				merged[id] = new(producer)
			}
			merged[id].merge(&producer{Committed: row.Committed, ID: row.ID, Groups: row.Groups})
			for partition, turn := range row.Awaited[topic] {
				merged[id].await(topic, fsm.TP{Partition: partition}, marker{Turn: turn})
			}
		}
	}

	for _, e := range all {
		for _, last := range e.Logged {
			p := merged[last.ID]
			if p == nil {
				continue
			}
			if turn, has := p.Committed.lastUpTo(writerOf(last).Turn); has {
				p.await(topic, fsm.TP{Partition: last.Partition}, marker{Turn: turn})
			}
		}
	}
	return merged
}

func (t turns) lastUpTo(limit int16) (turn int16, has bool) {
	for turn = limit; turn >= 0; turn-- {
		if t.has(turn) {
			return turn, true
		}
	}
	return 0, false
}

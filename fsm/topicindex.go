package fsm

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"lockstep/fsm/changes"
	"lockstep/kafkawire"
)

// topicIndex is derived from Catalog.Topics, so that neither a command nor a reader has to scan all topics. It is not encoded.
type topicIndex struct {
	changed    *changes.Journal[uint64]
	pending    map[uint64]*CatalogTopic
	folded     map[string][]string // the names that can collide, by kafkawire.FoldTopicName
	partitions int
	created    int                       // topics that were not adopted
	open       map[uint32]OpenPartitions // by Raft group
}

func newTopicIndex() topicIndex {
	return topicIndex{changed: changes.New[uint64](), pending: make(map[uint64]*CatalogTopic), folded: make(map[string][]string),
		open: make(map[uint32]OpenPartitions)}
}

// PutTopic adds a topic, or replaces the one with its id. Only PutTopic and RemoveTopic may write to Catalog.Topics. Both are
// exported for tests, and leave Catalog.Version to their caller.
func (c *Catalog) PutTopic(t *CatalogTopic) {
	if old := c.Topics[t.ID]; old != nil {
		c.names.remove(old)
	}
	c.Topics[t.ID] = t
	c.names.add(t)
}

// RemoveTopic removes a topic, if the catalog has it. See PutTopic.
func (c *Catalog) RemoveTopic(id uint64) {
	if old := c.Topics[id]; old != nil {
		delete(c.Topics, id)
		c.names.remove(old)
	}
}

func (n *topicNames) add(t *CatalogTopic) {
	n.ids[t.Name] = t.ID

	x := &n.index
	x.changed.Note(t.ID)
	x.partitions += len(t.Groups)
	x.countOpen(t, 1)
	if t.Adopted == nil {
		x.created++
	}
	if t.isPending() {
		x.pending[t.ID] = t
	}
	if canCollide(t.Name) {
		folded := kafkawire.FoldTopicName(t.Name)
		x.folded[folded] = append(x.folded[folded], t.Name)
	}
}

func (n *topicNames) remove(t *CatalogTopic) {
	delete(n.ids, t.Name)

	x := &n.index
	x.changed.Note(t.ID)
	x.partitions -= len(t.Groups)
	x.countOpen(t, -1)
	if t.Adopted == nil {
		x.created--
	}
	delete(x.pending, t.ID)

	folded := kafkawire.FoldTopicName(t.Name)
	if others := slices.DeleteFunc(x.folded[folded], func(name string) bool { return name == t.Name }); len(others) > 0 {
		x.folded[folded] = others
	} else {
		delete(x.folded, folded)
	}
}

// OpenPartitions counts the partitions of one Raft group that clients can see.
type OpenPartitions struct {
	All     int
	Adopted int // those with adopted or restored records, which no Raft log has
}

// OpenPartitions returns the count of a Raft group.
func (c *Catalog) OpenPartitions(group uint32) OpenPartitions { return c.names.index.open[group] }

// OpenGroups returns the Raft group of each partition that clients can see. t may be nil.
func (t *CatalogTopic) OpenGroups() []uint32 {
	if t == nil || t.State == TopicDeleting || t.Opened < 0 {
		return nil
	}
	return t.Groups[:min(int(t.Opened), len(t.Groups))]
}

// HasAdoptedRecords reports whether a partition began with adopted or restored records.
func (t *CatalogTopic) HasAdoptedRecords(partition int32) bool {
	log := t.Adopted.partition(partition)
	return log != nil && log.End > 0
}

func (x *topicIndex) countOpen(t *CatalogTopic, sign int) {
	for n, group := range t.OpenGroups() {
		count := x.open[group]
		count.All += sign
		if t.HasAdoptedRecords(int32(n)) {
			count.Adopted += sign
		}
		x.open[group] = count
		if count.All == 0 {
			delete(x.open, group)
		}
	}
}

func canCollide(name string) bool { return strings.ContainsAny(name, "._") }

func (t *CatalogTopic) isPending() bool {
	isOpen := t.State == TopicLive && int(t.Opened) >= len(t.Groups)
	isConfigured := t.Configured >= t.Revision
	isRepaired := t.Replaces == nil && len(t.Losses) == 0
	return !isOpen || !isConfigured || !isRepaired || t.Pause != nil
}

// ChangedTopics returns the ids of the topics that were created, replaced or removed since a cursor, each once, and advances the
// cursor. If complete is false, there are no ids, and the caller must read all topics. See changes.Journal.Since.
func (c *Catalog) ChangedTopics(seen *changes.Cursor) (ids []uint64, complete bool) {
	return c.names.index.changed.Since(seen)
}

// TopicsChanged reports whether ChangedTopics has anything new for a cursor.
func (c *Catalog) TopicsChanged(seen changes.Cursor) bool {
	return !c.names.index.changed.IsCurrent(seen)
}

// PendingTopics yields the topics that have unfinished work, in no order. Such a topic is being opened, configured or deleted, is
// taking the place of another, is paused, or has an accepted loss.
func (c *Catalog) PendingTopics() iter.Seq[*CatalogTopic] { return maps.Values(c.names.index.pending) }

// PartitionCount returns the number of partitions of all topics, including those that are being opened or deleted.
func (c *Catalog) PartitionCount() int { return c.names.index.partitions }

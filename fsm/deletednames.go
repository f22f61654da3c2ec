package fsm

import (
	"slices"

	"lockstep/kafkawire"
)

// MaxDeletedNames is how many names of deleted topics the catalog remembers.
const MaxDeletedNames = 1000

// noteDeletedName remembers the name of a deleted topic. If a new topic gets that name,
// producers of the deleted one may still be running. They continue with the new topic, in
// the middle of their sequences.
func (c *Catalog) noteDeletedName(name string) {
	if c.FeatureLevel < 1 {
		return
	}
	c.names.deleted = slices.DeleteFunc(c.names.deleted, func(n string) bool { return n == name })
	c.names.deleted = append(c.names.deleted, name)
	if len(c.names.deleted) > MaxDeletedNames {
		c.forgetDeleted(c.names.deleted[0])
		c.names.deleted = slices.Delete(c.names.deleted, 0, 1)
	}
}

// DeletedTopic is what running clients may remember of the last topic that had a name.
type DeletedTopic struct {
	ID    []byte `json:"id"`    // as clients saw it
	Epoch int32  `json:"epoch"` // the highest leader epoch of its partitions
}

// rememberDeleted is called when a deletion begins. The entry lasts until the name leaves the list of deleted names.
func (c *Catalog) rememberDeleted(t *CatalogTopic, term uint64) {
	if c.FeatureLevel < RisingEpochsLevel {
		return
	}
	if c.names.remembered == nil {
		c.names.remembered = make(map[string]DeletedTopic)
	}
	id := t.KafkaID(c.TopicSeed)
	c.names.remembered[t.Name] = DeletedTopic{ID: id[:], Epoch: t.HighestEpoch(term)}
	c.names.deletedIDs.Store(nil)
}

// forgetDeleted keeps the entry of a deletion that is under way, whose name is about to enter the list again.
func (c *Catalog) forgetDeleted(name string) {
	if t := c.TopicByName(name); t == nil || t.State != TopicDeleting {
		delete(c.names.remembered, name)
		c.names.deletedIDs.Store(nil)
	}
}

// DeletedIDs returns the ids that clients knew for the last topic of each deleted name. Callers share the map, and must not
// modify it.
func (c *Catalog) DeletedIDs() map[[16]byte]bool {
	if cached := c.names.deletedIDs.Load(); cached != nil {
		return *cached
	}
	ids := make(map[[16]byte]bool, len(c.names.remembered))
	for _, t := range c.names.remembered {
		ids[[16]byte(t.ID)] = true
	}
	c.names.deletedIDs.Store(&ids)
	return ids
}

func (c *Catalog) decodeDeletedTopics(r *stateReader, remembered map[string]DeletedTopic) {
	c.names.remembered = remembered
	for name, t := range remembered {
		if len(t.ID) != 16 || t.Epoch < 0 || c.FeatureLevel < RisingEpochsLevel {
			r.Fail("deleted topic %q has an id of %d bytes and epoch %d, at feature level %d", name, len(t.ID), t.Epoch, c.FeatureLevel)
		}
	}
}

// DeletedNames returns how many names of deleted topics the catalog has.
func (c *Catalog) DeletedNames() int { return len(c.names.deleted) }

// MayBeDeleted reports whether a broker's topic may be left over from a deleted topic. Once the list of deleted names is full,
// older names may have been evicted, so this is true of every name that is not already waiting for adoption.
func (c *Catalog) MayBeDeleted(name string) bool {
	if t := c.TopicByName(name); t != nil && t.State == TopicDeleting || c.DeletedName(name) {
		return true
	}
	return len(c.names.deleted) >= MaxDeletedNames && !slices.Contains(c.Adoption.Waiting, name)
}

// CollidingTopic returns a topic whose name Kafka treats as equal to a new topic's name, or
// "". Brokers would refuse one of the two. Topics that are being deleted count.
func (c *Catalog) CollidingTopic(name string) string {
	found := ""
	if c.FeatureLevel < 1 || !canCollide(name) {
		return found
	}
	for _, other := range c.names.index.folded[kafkawire.FoldTopicName(name)] {
		if other != name && (found == "" || other < found) {
			found = other
		}
	}
	return found
}

package fsm

import (
	"slices"
	"strings"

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
	if c.names.deleted = append(c.names.deleted, name); len(c.names.deleted) > MaxDeletedNames {
		c.names.deleted = slices.Delete(c.names.deleted, 0, len(c.names.deleted)-MaxDeletedNames)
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
	if c.FeatureLevel < 1 || !strings.ContainsAny(name, "._") {
		return found
	}
	folded := kafkawire.FoldTopicName(name)
	for other := range c.names.ids {
		if len(other) == len(name) && other != name && kafkawire.FoldTopicName(other) == folded && (found == "" || other < found) {
			found = other
		}
	}
	return found
}

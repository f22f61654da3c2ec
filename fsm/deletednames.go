package fsm

import (
	"slices"
	"strings"

	"lockstep/kafkawire"
)

// maxDeletedNames is how many names of deleted topics the catalog remembers.
const maxDeletedNames = 1000

// noteDeletedName remembers the name of a deleted topic. If a new topic gets that name,
// producers of the deleted one may still be running. They continue with the new topic, in
// the middle of their sequences.
func (c *Catalog) noteDeletedName(name string) {
	if c.FeatureLevel < 1 {
		return
	}
	c.deletedNames = slices.DeleteFunc(c.deletedNames, func(n string) bool { return n == name })
	if c.deletedNames = append(c.deletedNames, name); len(c.deletedNames) > maxDeletedNames {
		c.deletedNames = slices.Delete(c.deletedNames, 0, len(c.deletedNames)-maxDeletedNames)
	}
}

// collidingTopic returns a topic whose name Kafka treats as equal to a new topic's name, or
// "". Brokers would refuse one of the two. Topics that are being deleted count.
func (c *Catalog) collidingTopic(name string) string {
	found := ""
	if c.FeatureLevel < 1 || !strings.ContainsAny(name, "._") {
		return found
	}
	folded := kafkawire.FoldTopicName(name)
	for other := range c.byName {
		if len(other) == len(name) && other != name && kafkawire.FoldTopicName(other) == folded && (found == "" || other < found) {
			found = other
		}
	}
	return found
}

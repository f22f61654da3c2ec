package controller

import (
	"time"

	"lockstep/fsm"
)

// changeHistory remembers since when each topic's change has been pending on this node. Only the reconciler's loop uses it.
type changeHistory struct {
	lastIndex uint64 // the catalog's index at the previous call of note; 0 before the first
	seen      map[changeKey]*pendingChange
}

// changeKey tells the changes of one topic apart.
type changeKey struct {
	topic, revision uint64
	partitions      int
	deleting        bool
}

// pendingChange is owned by whoever has claimed its topic in topicWork.
type pendingChange struct {
	topic  *fsm.CatalogTopic // as of the claim
	after  uint64            // an index at which the catalog did not contain the change yet
	asked  time.Time         // when the voters were first asked
	warned bool
}

// note returns the changes of the pending topics, and forgets all others. The caller must read the catalog's index before it
// reads the topics.
func (h *changeHistory) note(index uint64, topics []*fsm.CatalogTopic) (changes []*pendingChange) {
	seen := make(map[changeKey]*pendingChange, len(topics))
	for _, t := range topics {
		key := changeKey{t.ID, t.Revision, len(t.Groups), t.State == fsm.TopicDeleting}
		change := h.seen[key]
		if change == nil {
			change = &pendingChange{after: h.lastIndex}
		}
		seen[key] = change
		changes = append(changes, change)
	}
	h.lastIndex, h.seen = index, seen
	return changes
}

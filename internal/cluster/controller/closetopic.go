package controller

import (
	"context"
	"slices"

	"lockstep/fsm"
)

// closeTopic closes a topic in all of its groups, then frees its name.
func (c *Controller) closeTopic(ctx context.Context, index uint64, t *fsm.CatalogTopic) error {
	results, err := c.inGroups(ctx, t.Groups, fsm.KindClose, func(uint32) any {
		return fsm.Close{CatalogIndex: index, Topic: t.ID, Name: t.Name}
	})
	ends := c.topics.noteEnds(t, results)
	if err != nil {
		return err
	}

	return c.submit(ctx, fsm.KindTopicClosed, fsm.TopicClosed{Topic: t.ID, Ends: ends})
}

// noteEnds returns the log end offsets of the partitions that clients have seen. Only the first Close in a group returns them, so
// they are kept for the next attempt. They stay unknown if another leader has closed the partitions.
func (w *topicWork) noteEnds(t *fsm.CatalogTopic, results []fsm.Result) []int64 {
	w.mu.Lock()
	defer w.mu.Unlock()

	change := w.changes[keyOf(t)]
	if change == nil { // it was forgotten during the attempt
		change = new(pendingChange)
	}
	if change.ends == nil {
		change.ends = slices.Repeat([]int64{fsm.UnknownEnd}, int(t.Opened))
	}
	for _, r := range results {
		for partition, end := range r.Closed.LogEnds {
			if int(partition) < len(change.ends) {
				change.ends[partition] = end
			}
		}
	}
	return slices.Clone(change.ends)
}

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
	if err != nil {
		return err
	}

	closed := fsm.TopicClosed{Topic: t.ID}
	if c.node.FeatureLevel() >= fsm.FinalEndsLevel {
		closed.Ends = finalEnds(t, results)
	}
	return c.submit(ctx, fsm.KindTopicClosed, closed)
}

// finalEnds returns the log end offsets of the partitions that clients have seen. Only the first Close in a group returns them, so
// they stay unknown if an earlier attempt has closed the partitions.
func finalEnds(t *fsm.CatalogTopic, results []fsm.Result) []int64 {
	ends := slices.Repeat([]int64{fsm.UnknownEnd}, int(t.Opened))
	for _, r := range results {
		for partition, end := range r.Closed.LogEnds {
			if partition < t.Opened {
				ends[partition] = end
			}
		}
	}
	return ends
}

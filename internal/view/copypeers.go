package view

import (
	"cmp"
	"context"
	"slices"

	"lockstep/fsm"
)

// Complete returns the other nodes that may have all of a partition: healthy, and not in
// trouble with it. Followers come first, because they have less to do. Any goroutine. It
// implements apply.Peers, with Call.
func (c *Monitor) Complete(tp fsm.TP) []int32 {
	g := c.GroupOf(tp.Topic, tp.Partition)
	if g == nil {
		return nil
	}
	announced := c.Announcements()
	var ids []int32
	for id, a := range announced {
		if id == c.cfg.Self || !Healthy(a) || int(g.ID) >= len(a.Groups) || a.Groups[g.ID].Role == RoleAway || troubled(&a.Groups[g.ID], tp) {
			continue
		}
		ids = append(ids, id)
	}
	leads := func(id int32) int {
		if announced[id].Groups[g.ID].Leading {
			return 1
		}
		return 0
	}
	slices.SortFunc(ids, func(a, b int32) int { return cmp.Or(cmp.Compare(leads(a), leads(b)), cmp.Compare(a, b)) })
	return ids
}

func troubled(r *GroupReport, tp fsm.TP) bool {
	for _, t := range r.Troubled {
		if t.TopicID == tp.Topic && t.Partition == tp.Partition {
			return true
		}
	}
	return slices.Contains(r.NotReady, tp)
}

// Call calls a peer; see raftnode.Node.Call.
func (c *Monitor) Call(ctx context.Context, id int32, method uint8, payload []byte) ([]byte, error) {
	return c.node.Call(ctx, id, method, payload)
}

package announce_test

import (
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/testkit/clustertest"
)

// Nodes that are no members yet, or no longer, do not delay a feature level.
func TestCommonFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		word := func(id int32, level int) *announce.Announcement {
			return &announce.Announcement{Node: id, Version: "0.1", FeatureLevel: level}
		}
		all := func(more ...*announce.Announcement) map[int32]*announce.Announcement {
			announced := map[int32]*announce.Announcement{1: word(1, fsm.FeatureLevel), 2: word(2, fsm.FeatureLevel), 3: word(3, fsm.FeatureLevel)}
			for _, a := range more {
				announced[a.Node] = a
			}
			return announced
		}
		stopping := word(2, fsm.FeatureLevel)
		stopping.Stopping = true
		for name, tc := range map[string]struct {
			state     fsm.NodeState // of node 4
			announced map[int32]*announce.Announcement
			want      int
		}{
			"awaited":           {fsm.NodeAwaited, all(), fsm.FeatureLevel},
			"gone":              {fsm.NodeGone, all(), fsm.FeatureLevel},
			"joining, unheard":  {fsm.NodeJoining, all(), 0},
			"leaving, unheard":  {fsm.NodeLeaving, all(), 0},
			"member, unheard":   {fsm.NodeMember, all(), 0},
			"member, older":     {fsm.NodeMember, all(word(4, 0)), 0},
			"member, as new":    {fsm.NodeMember, all(word(4, fsm.FeatureLevel)), fsm.FeatureLevel},
			"a node that stops": {fsm.NodeGone, all(stopping), 0},
		} {
			nodes := map[int32]*fsm.CatalogNode{4: {ID: 4, State: tc.state}}
			if level, why := announce.CommonFeatureLevel(r.Members[1].Node, nodes, tc.announced); level != tc.want || (why == "") != (level == fsm.FeatureLevel) {
				t.Errorf("%s: level %d (%s), want %d", name, level, why, tc.want)
			}
		}
	})
}

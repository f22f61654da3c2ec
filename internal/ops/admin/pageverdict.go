package admin

import (
	"fmt"

	"lockstep/internal/cluster/status"
)

// judge sets the overall state and the tiles.
func (p *page) judge(st *status.Cluster) {
	t := st.Tolerance()
	up, led := t.Up, 0
	var lag uint64
	for _, g := range st.Groups {
		if g.Leader > 0 {
			led++
		}
		for _, m := range g.Members {
			lag = max(lag, m.Lag)
		}
	}
	p.Tolerance = fmt.Sprintf("%d of %d nodes are up; the cluster survives the loss of %d more", up, len(st.Nodes), t.Spare)
	if t.Spare <= 0 {
		p.Tolerance = fmt.Sprintf("%d of %d nodes are up; one more failure can stop writes", up, len(st.Nodes))
	}
	switch {
	case st.Healthy && len(p.Copies) == 0:
		p.Verdict = good("Healthy")
	case t.Spare < 0 && t.AnyMajority:
		p.Verdict = bad("Not everything can be used")
		p.Tolerance = fmt.Sprintf("%d of %d nodes are up as node %d sees it: no majority in some Raft groups", up, len(st.Nodes), st.NodeID)
	case t.Spare < 0:
		p.Verdict = bad("No majority")
		p.Tolerance = fmt.Sprintf("%d of %d nodes are up as node %d sees it: nothing can be written", up, len(st.Nodes), st.NodeID)
	case led < len(st.Groups) || st.NotReady > 0:
		p.Verdict = bad("Not everything can be used")
	case len(st.OneCopy) > 0:
		p.Verdict = warn("One copy")
	case len(p.Copies) > 0 && st.OnlyIncomplete():
		p.Verdict = warn("Catching up")
		p.Tolerance += "; clients are served, and not every broker has everything yet"
	default:
		p.Verdict = warn("Needs attention")
	}
	tone := func(ok bool, tone string) string {
		if ok {
			return ""
		}
		return tone
	}
	underReplicated := st.Counted().UnderReplicated
	copying := 0
	for i := range st.Nodes {
		if r := st.Nodes[i].Recovery; r != nil && r.Copy != nil {
			copying += r.Copy.Partitions
		}
	}
	p.Tiles = []tile{
		{tone(up == len(st.Nodes), "warn"), "Nodes up", fmt.Sprintf("%d/%d", up, len(st.Nodes)), ""},
		{tone(led == len(st.Groups), "bad"), "Raft groups with a leader", fmt.Sprintf("%d/%d", led, len(st.Groups)), ""},
		{tone(st.NotReady == 0, "bad"), "Partitions not ready", count(st.NotReady), "of " + plural(st.Topics, "topic")},
		{tone(underReplicated == 0, "warn"), "Under-replicated", count(underReplicated), "partitions"},
		{tone(len(p.Offline) == 0, "warn"), "Offline replicas", count(len(p.Offline) + p.MoreOffline), "replicas"},
		{tone(copying == 0, "warn"), "Still to be copied", count(copying), "copies"},
		{"", "Largest lag", count(lag), "entries"},
		backupTile(st.Backup),
	}
}

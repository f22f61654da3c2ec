package admin

import (
	"fmt"
	"slices"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// catchingUp are the kinds that end by themselves.
var catchingUp = []finding.Kind{finding.Copying, finding.CatchingUp, finding.NodeJoining, finding.ReplicaIncomplete}

// judge sets the headline.
func (p *page) judge() {
	st := &p.Status
	t := st.Tolerance()
	up := fmt.Sprintf("%d of %d nodes are up", t.Up, len(st.Nodes))
	leaderless := slices.ContainsFunc(st.Groups, func(group status.Group) bool { return group.Leader == 0 })

	onlyRefills := !slices.ContainsFunc(p.Summary.Findings, func(f finding.Finding) bool {
		return f.Level != finding.Warning && !slices.Contains(catchingUp, f.Kind)
	})

	p.Tolerance = fmt.Sprintf("%s; the cluster survives the loss of %d more", up, t.Spare)
	if t.Spare <= 0 {
		p.Tolerance = up + "; one more failure can stop writes"
	}
	if silent := st.StalePeers(); silent != nil {
		p.Tolerance += ", by old reports of " + status.NodeList(silent)
	}

	switch {
	case st.Healthy && len(p.Copies) == 0 && len(p.Summary.Findings) == 0:
		p.Verdict = good("Healthy")
	case st.Healthy && len(p.Copies) == 0:
		p.Verdict = warn("Healthy")
		p.Tolerance += "; " + plural(len(p.Summary.Findings), "warning")
	case t.Spare < 0 && st.AskedIsOutside():
		p.Verdict = bad("This node takes no part")
		p.Tolerance = "open the page of another node"
	case t.Spare < 0 && t.AnyMajority:
		p.Verdict = bad("Not everything can be used")
		p.Tolerance = fmt.Sprintf("%s as node %d sees it: no majority in some Raft groups", up, st.NodeID)
	case t.Spare < 0:
		p.Verdict = bad("No majority")
		p.Tolerance = fmt.Sprintf("%s as node %d sees it: nothing can be written here", up, st.NodeID)
	case leaderless || p.Summary.Clients.Level == status.LevelBad:
		p.Verdict = bad("Not everything can be used")
	case p.Summary.Records.Level == status.LevelBad:
		p.Verdict = bad("Records at risk")
	case len(st.OneCopy) > 0:
		p.Verdict = warn("One copy")
	case len(p.Copies) > 0 && onlyRefills:
		p.Verdict = warn("Catching up")
	default:
		p.Verdict = warn("Needs attention")
	}
}

// verdictBox has the answers of lockstep status.
func (p *page) verdictBox() g.Node {
	findings, more := atMost(p.Summary.Findings, maxPageProblems)

	return h.Section(h.Class("card"), h.ID("verdict"),
		h.Div(h.Class("headline "+p.Verdict.Tone), h.Role("status"), h.H2(g.Text(p.Verdict.Text)), h.P(g.Text(p.Tolerance))),
		h.Dl(h.Class("answers"),
			answerRow("Records", p.Summary.Records),
			answerRow("Clients", p.Summary.Clients),
			g.Map(findings, findingRows),
			g.If(len(findings) == 0, nextRow(g.Text("nothing to do")))),
		g.If(more > 0, h.P(h.Class("soft"), h.Code(g.Text("lockstep status")), g.Textf(" has %d more.", more))))
}

func answerRow(name string, a status.Answer) g.Node {
	verdict := warn(a.Verdict)
	switch a.Level {
	case status.LevelGood:
		verdict = good(a.Verdict)
	case status.LevelBad:
		verdict = bad(a.Verdict)
	}
	return g.Group{h.Dt(g.Text(name)), h.Dd(verdict.html(), g.Text(" "+a.Detail))}
}

func (p *page) clusterTiles() g.Node {
	st := &p.Status
	up := st.Tolerance().Up
	nodes := tile{"Nodes up", g.Text(count(up)), "of " + count(len(st.Nodes)), toneIf(up < len(st.Nodes), "warn")}

	counted := st.Safety
	figure := func(name string, n int, relation, tone string) tile {
		if st.Partitions() == 0 && !counted.Current {
			return tile{name, g.Text(unknown), "not known here", ""}
		}
		return tile{name, g.Text(count(n)), relation + " " + plural(st.Partitions(), "partition"), toneIf(n > 0, tone)}
	}

	return tiles(nodes,
		figure("Topics", st.Topics, "with", ""),
		figure("Under-replicated", counted.UnderReplicated, "of", "warn"),
		figure("Not ready", st.NotReady, "of", toneIf(!st.Healthy, "bad")),
		backupTile(st.Backup, up == len(st.Nodes)))
}

func backupTile(b *status.Backup, allUp bool) tile {
	const name = "Last backup"

	switch {
	case b == nil && allUp:
		return tile{name, g.Text("none"), "is set up", ""}
	case b == nil:
		return tile{name, g.Text(unknown), "none known", ""}
	case b.ReadOnly:
		return tile{name, g.Text(unknown), "the backup is only read", ""}
	case b.Damaged:
		return tile{name, g.Text("damaged"), "the store has lost some of it", "warn"}
	case b.Age < 0:
		return tile{name, g.Text("none"), "yet", "warn"}
	}

	return tile{name, g.Text(progress.Seconds(b.Age)), "ago", toneIf(b.Problem != "", "warn")}
}

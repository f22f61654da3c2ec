package admin

import (
	"fmt"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// catchingUp are the kinds that end by themselves.
var catchingUp = []finding.Kind{finding.Copying, finding.CatchingUp, finding.NodeJoining, finding.ReplicaIncomplete}

// headline is the verdict in the overview, the header and the browser's tab. It repeats the worst part of the summary and reads
// nothing else, so it cannot contradict the answers below it.
func headline(s status.Summary) chip {
	switch {
	case s.Clients.IsNotServed():
		return bad("Clients are not served")
	case s.Clients.IsUnknown() && s.Clients.Level == status.LevelBad:
		return bad("This node takes no part")
	case s.Records.Level == status.LevelBad:
		return bad("Records at risk")
	case s.Clients.Level == status.LevelBad:
		return bad("Clients are partly served")
	case s.Records.Level != status.LevelGood && !s.Records.IsUnknown():
		return warn("Records at risk")
	case s.Records.IsUnknown() || s.Clients.IsUnknown():
		return warn("State unknown")
	case isHealthy(s):
		return good("Healthy")
	case onlyCatchesUp(s.Findings):
		return warn("Catching up")
	}
	return warn("Needs attention")
}

// isHealthy is false with a warning too, because its next step may be that no node must stop.
func isHealthy(s status.Summary) bool {
	return s.Records.Level == status.LevelGood && s.Clients.Level == status.LevelGood && len(s.Findings) == 0
}

// onlyCatchesUp reports whether a node catches up, and all other findings are warnings.
func onlyCatchesUp(findings []finding.Finding) bool {
	endsByItself := func(f finding.Finding) bool { return slices.Contains(catchingUp, f.Kind) }
	needsAction := func(f finding.Finding) bool { return f.Level != finding.Warning && !endsByItself(f) }
	return slices.ContainsFunc(findings, endsByItself) && !slices.ContainsFunc(findings, needsAction)
}

// headlineNote stands beside the headline. It speaks of a further failure only while clients are served, and promises that the
// cluster survives one only while nothing is wrong.
func (p *page) headlineNote() string {
	clients := p.Summary.Clients
	spare := p.Status.Tolerance().Spare
	up := fmt.Sprintf("%d of %d nodes are up", p.nodesUp(), len(p.Status.Nodes))

	switch {
	case clients.IsNotServed() && clients.AwaitsAdoption():
		return "existing topics cannot be used until they are adopted"
	case clients.IsNotServed():
		return fmt.Sprintf("nothing can be written, as node %d sees it", p.Status.NodeID)
	case clients.IsUnknown() && clients.Level == status.LevelBad:
		return "it cannot tell the state of the cluster"
	case clients.IsUnknown() || clients.Level == status.LevelBad:
		return up
	case spare == 0:
		return up + "; one more failure can stop writes"
	case isHealthy(p.Summary):
		return fmt.Sprintf("%s; the cluster survives the loss of %d more", up, spare)
	}
	return up
}

// nodesUp counts the nodes that the table of nodes calls up.
func (p *page) nodesUp() (up int) {
	for i := range p.Status.Nodes {
		if strings.HasPrefix(p.Status.StateOf(&p.Status.Nodes[i]), string(status.NodeUp)) {
			up++
		}
	}
	return up
}

func (p *page) isSilent(node int32) bool { return slices.Contains(p.Status.StalePeers(), node) }

// verdictBox has the answers of lockstep status.
func (p *page) verdictBox() g.Node {
	findings, more := atMost(p.Summary.Findings, maxPageProblems)

	return h.Section(h.Class("card"), h.ID("verdict"),
		h.Div(h.Class("headline "+p.Verdict.Tone), h.Role("status"), h.H2(g.Text(p.Verdict.Text)), h.P(g.Text(p.headlineNote()))),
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

// clusterTiles states no figure that the answers call unknown.
func (p *page) clusterTiles() g.Node {
	st := &p.Status
	up := p.nodesUp()
	all := []tile{
		{"Nodes up", g.Text(count(up)), "of " + count(len(st.Nodes)), toneIf(up < len(st.Nodes), "warn")},
		p.partitionTile("Topics", st.Topics, "with", ""),
		p.troubleTile("Under-replicated", st.Safety.UnderReplicated, "warn", p.Summary.Records),
		p.troubleTile("Not ready", st.NotReady, toneIf(!st.Healthy, "bad"), p.Summary.Clients),
		backupTile(st.Backup, up == len(st.Nodes)),
	}

	// Members send no reports to a node that takes no part.
	if st.AskedIsOutside() {
		for i := range all {
			all[i] = unknownTile(all[i].name)
		}
	}
	return tiles(all...)
}

func unknownTile(name string) tile { return tile{name, g.Text(unknown), "not known here", ""} }

func (p *page) partitionTile(name string, n int, relation, tone string) tile {
	total := p.Status.Partitions()
	if total == 0 && !p.Status.Safety.Current {
		return unknownTile(name)
	}
	return tile{name, g.Text(count(n)), relation + " " + plural(total, "partition"), toneIf(n > 0, tone)}
}

// troubleTile counts the partitions in trouble. Beside an unknown answer the count may be too low, so a zero would be a false all-clear.
func (p *page) troubleTile(name string, n int, tone string, answer status.Answer) tile {
	if n == 0 && answer.IsUnknown() {
		return unknownTile(name)
	}
	return p.partitionTile(name, n, "of", tone)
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

package admin

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

func healthyStatus() status.Cluster {
	st := status.Cluster{ClusterID: "prod", NodeID: 1, Healthy: true, Groups: []status.Group{{Leader: 1}}, Findings: []finding.Finding{},
		Safety: safety.Report{Tolerates: 1, AnyMajority: true, Current: true, Total: 9, Fewest: 3}}
	for id := range int32(3) {
		st.Nodes = append(st.Nodes, status.Node{ID: id + 1, Alive: true, State: status.NodeUp, Broker: status.Broker{State: "up"}})
	}
	return st
}

func addProblem(st *status.Cluster, kind finding.Kind) {
	st.Healthy = false
	st.Findings = append(st.Findings, finding.Finding{Kind: kind, Level: finding.Problem})
}

func addWarning(st *status.Cluster, kind finding.Kind) {
	st.Findings = append(st.Findings, finding.Finding{Kind: kind, Level: finding.Warning})
}

// stopBrokers stops the brokers of the last n nodes.
func stopBrokers(st *status.Cluster, n int) {
	for i := range n {
		st.Nodes[len(st.Nodes)-1-i].Broker.State = "down"
		addProblem(st, finding.BrokerDown)
	}
	st.Safety.Fewest -= n
	st.Safety.UnderReplicated = st.Safety.Total
	st.Safety.Tolerates = max(st.Safety.Fewest-1, 0)
}

var headlineCases = []struct {
	name              string
	change            func(*status.Cluster)
	tone, title, note string
}{
	{"nothing is wrong", func(*status.Cluster) {}, "good", "Healthy", "3 of 3 nodes are up; the cluster survives the loss of 1 more"},
	{"a group is placed on two nodes", func(st *status.Cluster) { st.Safety.Tolerates = 0 },
		"good", "Healthy", "3 of 3 nodes are up; one more failure can stop writes"},
	{"a warning", func(st *status.Cluster) { addWarning(st, finding.BackupFailing) }, "warn", "Needs attention", "3 of 3 nodes are up"},
	{"the next step forbids stopping a node", func(st *status.Cluster) { addWarning(st, finding.CatchingUp) },
		"warn", "Catching up", "3 of 3 nodes are up"},
	{"a copy beside a warning", func(st *status.Cluster) {
		addProblem(st, finding.Copying)
		addWarning(st, finding.BackupFailing)
	}, "warn", "Catching up", "3 of 3 nodes are up"},
	{"a copy beside a problem", func(st *status.Cluster) {
		addProblem(st, finding.Copying)
		addProblem(st, finding.DiskFull)
	}, "warn", "Needs attention", "3 of 3 nodes are up"},
	{"a node has just fallen silent", func(st *status.Cluster) { st.Nodes[1].Silent = time.Second }, "warn", "State unknown", "2 of 3 nodes are up"},
	{"a node is down", func(st *status.Cluster) {
		st.Nodes[2].Alive = false
		st.Safety.Tolerates = 0
		addProblem(st, finding.NodeDown)
	}, "warn", "Needs attention", "2 of 3 nodes are up; one more failure can stop writes"},
	{"one broker is down", func(st *status.Cluster) { stopBrokers(st, 1) }, "warn", "Needs attention", "3 of 3 nodes are up"},
	{"two brokers are down", func(st *status.Cluster) { stopBrokers(st, 2) },
		"warn", "Records at risk", "3 of 3 nodes are up; one more failure can stop writes"},
	{"all brokers are down", func(st *status.Cluster) { stopBrokers(st, 3) }, "bad", "Clients are not served", "nothing can be written, as node 1 sees it"},
	{"the majority is lost", func(st *status.Cluster) {
		st.Safety = safety.Report{Tolerates: -1}
		addProblem(st, finding.NoMajority)
	}, "bad", "Clients are not served", "nothing can be written, as node 1 sees it"},
	{"the cluster starts", func(st *status.Cluster) {
		st.Safety.Total = 0
		st.Groups[0].Leader = 0
		st.Unadopted = 2
		addProblem(st, finding.NoLeader)
	}, "bad", "Clients are not served", "nothing can be written, as node 1 sees it"},
	{"only new topics can be written", func(st *status.Cluster) {
		st.Safety.Total = 0
		st.Unadopted = 2
		addWarning(st, finding.Unadopted)
	}, "bad", "Clients are not served", "existing topics cannot be used until they are adopted"},
	{"some partitions are offline", func(st *status.Cluster) {
		st.NotReady = 2
		st.Safety.Tolerates = 0
		addProblem(st, finding.PartitionsOffline)
	}, "bad", "Clients are partly served", "3 of 3 nodes are up"},
	{"there are two clusters", func(st *status.Cluster) { addProblem(st, finding.TwoClusters) }, "bad", "Records at risk", "3 of 3 nodes are up"},
	{"this node is kept out", func(st *status.Cluster) {
		st.Nodes[0].Problem = "its data_dir is new"
		st.Nodes[0].ProblemKind = finding.WrongDataDir
		addProblem(st, finding.WrongDataDir)
	}, "bad", "This node takes no part", "it cannot tell the state of the cluster"},
}

func TestHeadlineHeaderAndTabFollowTheAnswers(t *testing.T) {
	for _, c := range headlineCases {
		st := healthyStatus()
		c.change(&st)
		body := renderedView(t, newPage(st, pageNow), "")

		for pattern, want := range map[string]string{
			`<div class="headline (\w+)" role="status">`:    c.tone,
			`role="status"><h2>(.*?)</h2>`:                  c.title,
			`role="status"><h2>.*?</h2><p>(.*?)</p>`:        c.note,
			`</h1><span class="chip (\w+)">`:                c.tone,
			`</h1><span class="chip.*?</span>(.*?)</span>`:  c.title,
			`<title>([^<]*) · prod · Lockstep</title><link`: c.title,
		} {
			if got := captured(pattern, body); !slices.Equal(got, []string{want}) {
				t.Errorf("%s: %s is %q, want %q", c.name, pattern, got, want)
			}
		}
	}
}

func TestSilentNodeIsNotCountedAsUp(t *testing.T) {
	st := healthyStatus()
	st.Nodes[1].Silent = time.Second
	wantText(t, rendered(t, st), "Nodes up 2 of 3", "▲ silent for 1 s ○ unknown")
}

func TestTilesOfANodeThatTakesNoPartStateNothing(t *testing.T) {
	st := healthyStatus()
	st.Backup = &status.Backup{Age: -1}
	st.Nodes[0].Problem = "it waits for the other nodes"
	st.Nodes[0].ProblemKind = finding.NotVoting

	for _, name := range []string{"Nodes up", "Topics", "Under-replicated", "Not ready", "Last backup"} {
		wantText(t, rendered(t, st), name+" – not known here")
	}
}

func TestTilesGiveNoAllClearBesideAnUnknownAnswer(t *testing.T) {
	st := healthyStatus()
	wantText(t, rendered(t, st), "Under-replicated 0 of 9", "Not ready 0 of 9")

	st.Nodes[1].Silent = time.Second
	wantText(t, rendered(t, st), "Under-replicated – not known here", "Not ready – not known here")

	st.Safety.UnderReplicated = 4
	wantText(t, rendered(t, st), "Under-replicated 4 of 9")
}

func TestEveryViewCanLeadToTheOtherNodesAndTheManual(t *testing.T) {
	st := healthyStatus()
	st.Nodes[0].Admin = "node-1:7501"
	st.Nodes[1].Admin = "https://node-2:7501"

	for _, view := range []string{viewOverview, viewTopics, viewGroups, viewRaft} {
		body := renderedView(t, newPage(st, pageNow), "view="+view)
		notice := strings.Join(captured(`(?s)<section[^>]* id="stale"(.*?)</section>`, body), "")

		wantText(t, notice, "No response from node 1", "2026-03-01 12:00:00 UTC")
		if links := captured(`href="([^"]*)"`, notice); !slices.Equal(links, []string{"https://node-2:7501/"}) {
			t.Errorf("%s: the notice links to %q", view, links)
		}
		if !strings.Contains(body, `href="docs/">Manual</a></nav>`) {
			t.Errorf("%s: the header does not link to the manual", view)
		}
	}
}

package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/lasthour"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/progress"
)

// Limits of the page. /status has everything.
const (
	maxPageProblems = 12
	maxPageGroups   = 64
	maxPageOffline  = 50
)

// page is the content of the status page, formatted for display.
type page struct {
	Status  status.Cluster
	Summary status.Summary
	Hour    lasthour.Hour
	Lists   pageLists
	Query   pageQuery
	Version string
	Now     time.Time
	Verdict chip

	Copies      []pageCopy
	Offline     []pageOffline
	MoreOffline int
}

// chip is a state shown as a colour, a sign and a word.
type chip struct{ Tone, Sign, Text string }

func good(text string) chip  { return chip{"good", "●", text} }
func warn(text string) chip  { return chip{"warn", "▲", text} }
func bad(text string) chip   { return chip{"bad", "✕", text} }
func calm(text string) chip  { return chip{"calm", "★", text} }
func plain(text string) chip { return chip{"plain", "○", text} }

type pageCopy struct {
	Node                    int32
	Whole                   bool // the sum over all partitions
	Percent                 string
	Note, Partition, Reason string
	From, Left, Bytes       string
}

type pageOffline struct {
	Name       string
	Node       int32
	State      chip
	Since, Why string
}

func newPage(st status.Cluster, now time.Time) *page {
	p := &page{Status: st, Summary: st.Summary(), Now: now}
	p.Verdict = headline(p.Summary)
	for i := range st.Nodes {
		p.addCopies(&st.Nodes[i])
	}
	p.addOffline(&st, now)
	return p
}

func atMost[T any](all []T, limit int) (shown []T, more int) {
	n := min(len(all), limit)
	return all[:n], len(all) - n
}

func (p *page) addCopies(n *status.Node) {
	if n.Recovery == nil || n.Recovery.Copy == nil {
		return
	}
	c := n.Recovery.Copy

	var offsets, bytes int64
	for i := range c.UnderWay {
		w := &c.UnderWay[i]
		offsets += max(0, w.To-w.At)
		bytes += w.Bytes
	}
	whole := pageCopy{Node: n.ID, Whole: true, Percent: fmt.Sprintf("%.1f", c.Percent), Partition: "all: " + plural(c.Partitions, "partition") + " to go",
		Note: fmt.Sprintf("%.1f %% · %s/s · %s", c.Percent, progress.Bytes(int64(c.BytesPerSecond)), c.TimeLeft()), Left: count(offsets), Bytes: progress.Bytes(bytes)}
	if len(c.UnderWay) < c.Partitions {
		whole.Left = "more than " + whole.Left
	}
	p.Copies = append(p.Copies, whole)
	for i := range c.UnderWay {
		w := &c.UnderWay[i]
		line := pageCopy{Node: n.ID, Percent: "0", Partition: partitionName(w.Topic, w.Partition), Reason: w.Reason,
			From: "waits", Left: count(max(0, w.To-w.At)), Bytes: progress.Bytes(w.Bytes)}
		if w.To > w.From {
			line.Percent = fmt.Sprintf("%.1f", 100*float64(w.At-w.From)/float64(w.To-w.From))
		}
		if w.Peer > 0 {
			line.From = nodeLabel(w.Peer)
		}
		p.Copies = append(p.Copies, line)
	}
}

// addOffline lists the offline replicas. Copies in progress have their own list, if the node reports them. Replicas that only wait for
// a stopped broker are left out, because the table of nodes shows that broker.
func (p *page) addOffline(st *status.Cluster, now time.Time) {
	var all []pageOffline
	copying := make(map[int32]bool)
	for i := range p.Copies {
		copying[p.Copies[i].Node] = true
	}
	brokerDown := make(map[int32]bool)
	for i := range st.Nodes {
		brokerDown[st.Nodes[i].ID] = st.Nodes[i].Broker.State == "down"
		for _, r := range st.Nodes[i].Rebuilds {
			state := warn("rebuild: " + status.StageWords(r))
			if r.Stage == announce.StageFrozen {
				state = bad("rebuild: " + status.StageWords(r))
			}
			all = append(all, pageOffline{Name: r.Topic, Node: st.Nodes[i].ID, State: state, Since: ago(now.Sub(r.Since)), Why: r.Detail()})
		}
	}
	for _, g := range st.Groups {
		for _, m := range g.Members {
			for i := range m.Offline {
				t := &m.Offline[i]
				if t.State == replicastate.Copying && copying[m.Node] || t.State == replicastate.Connecting && brokerDown[m.Node] {
					continue
				}
				state := warn(t.State.String())
				if t.State == replicastate.Quarantined {
					state = bad(t.State.String())
				}
				all = append(all, pageOffline{Name: partitionName(t.Topic, t.Partition), Node: m.Node, State: state, Since: ago(now.Sub(t.Since)), Why: t.Reason})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b pageOffline) int {
		return cmp.Or(cmp.Compare(a.State.Tone, b.State.Tone), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	p.Offline, p.MoreOffline = atMost(all, maxPageOffline)
}

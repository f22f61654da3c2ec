package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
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
	ClusterID string
	NodeID    int32
	Version   string
	Now       string

	Verdict      chip
	Tolerance    string
	Problems     []string
	MoreProblems int
	Tiles        []tile

	Nodes       []pageNode
	Groups      []pageGroup
	MoreGroups  int
	Copies      []pageCopy
	Offline     []pageOffline
	MoreOffline int
	Changes     []pageChange
	Shares      status.ShareGroups
}

// chip is a state shown as a colour, a sign and a word.
type chip struct{ Tone, Sign, Text string }

func good(text string) chip  { return chip{"good", "●", text} }
func warn(text string) chip  { return chip{"warn", "▲", text} }
func bad(text string) chip   { return chip{"bad", "✕", text} }
func calm(text string) chip  { return chip{"calm", "★", text} }
func plain(text string) chip { return chip{"plain", "○", text} }

type tile struct{ Tone, Name, Value, Note string }

type pageNode struct {
	ID                      int32
	Rack, LastSeen, Problem string
	State, Broker           chip
	BrokerNote              string
	Kafka                   []string
	Raft, Admin             string
	Linked                  bool // no other node has the same address
	Version, Incarnation    string
	Leads                   int
	Disk, Retained          string
}

type pageGroup struct {
	ID      uint32
	Leader  chip
	Term    uint64
	Members []pageMember // one for each node, in the nodes' order
}

type pageMember struct {
	Role                         string // empty if unknown
	Chip                         chip
	Commit, Applied, Broker, Lag string
	Behind                       string // empty if the broker is not far behind
}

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

type pageChange struct {
	At, Clock, Ago string
	Group          uint32
	Move, Why      string
	Term           uint64
	Gap            string
}

func newPage(st status.Cluster, now time.Time) *page {
	p := &page{ClusterID: st.ClusterID, NodeID: st.NodeID, Shares: st.ShareGroups, Now: now.UTC().Format("2006-01-02 15:04:05 UTC")}
	lines := slices.Clone(st.Problems)
	for _, w := range st.Warnings {
		lines = append(lines, "warning: "+w)
	}
	p.Problems, p.MoreProblems = atMost(lines, maxPageProblems)
	leads := make(map[int32]int)
	for _, g := range st.Groups {
		leads[g.Leader]++
	}
	// An address that several nodes share (loopback) identifies none of them, so it is not linked.
	at := make(map[string]int)
	for i := range st.Nodes {
		at[st.Nodes[i].Admin]++
	}
	for i := range st.Nodes {
		n := &st.Nodes[i]
		if n.ID == st.NodeID {
			p.Version = n.Version
		}
		shown := newPageNode(n, leads[n.ID], n.ID == st.NodeID)
		shown.Linked = at[n.Admin] == 1
		p.Nodes = append(p.Nodes, shown)
		p.addCopies(n)
	}
	groups, more := atMost(st.Groups, maxPageGroups)
	p.MoreGroups = more
	for i := range groups {
		p.Groups = append(p.Groups, newPageGroup(&groups[i], st.Nodes))
	}
	p.addOffline(&st, now)
	for _, l := range st.LeaderChanges {
		move := fmt.Sprintf("node %d → node %d", l.From, l.To)
		switch l.From {
		case 0:
			move = fmt.Sprintf("node %d", l.To)
		case l.To:
			move = fmt.Sprintf("node %d again", l.To)
		}
		p.Changes = append(p.Changes, pageChange{At: l.At.UTC().Format(time.RFC3339Nano), Clock: l.At.UTC().Format("15:04:05"),
			Ago: ago(now.Sub(l.At)), Group: l.Group, Move: move, Why: l.Why, Term: l.Term, Gap: shortSpan(l.Gap)})
	}
	p.judge(&st)
	return p
}

func atMost[T any](all []T, limit int) (shown []T, more int) {
	n := min(len(all), limit)
	return all[:n], len(all) - n
}

func backupTile(b *status.Backup) tile {
	if b == nil {
		return tile{Name: "Backup", Value: "none", Note: "no node that is up has backup.to"}
	}
	t := tile{Name: "Last complete point", Value: "none", Note: "of the backup"}
	if b.Age >= 0 {
		t.Value, t.Note = shortSpan(time.Duration(b.Age*float64(time.Second))), "ago"
	}
	switch {
	case b.ReadOnly:
		t.Value, t.Note = "–", "the backup is only read"
	case b.Damaged:
		t.Value, t.Note, t.Tone = "damaged", "the store has lost some of it", "warn"
	case b.Age < 0 || b.Problem != "":
		t.Tone = "warn"
	}
	return t
}

func newPageNode(n *status.Node, leads int, asked bool) pageNode {
	out := pageNode{ID: n.ID, Rack: n.Rack, Problem: n.Problem, Raft: n.Raft, Admin: n.Admin, Leads: leads,
		Version: cmp.Or(n.Version, "unknown"), Incarnation: cmp.Or(n.Incarnation[:min(8, len(n.Incarnation))], "unknown"), Disk: "unknown"}
	switch n.State {
	case status.NodeUp:
		out.State = good("up")
	case status.NodeStopping:
		out.State = warn("stopping")
	case status.NodeSuspect:
		out.State = warn("suspect")
	case status.NodeDown:
		out.State = bad("down")
	default:
		out.State = plain(cmp.Or(string(n.State), "unknown"))
	}
	switch {
	case asked:
		out.LastSeen = "this node"
	case n.Silent < 0:
		out.LastSeen = "never seen"
	case !n.Alive:
		out.LastSeen = "silent for " + shortSpan(n.Silent)
	}
	switch n.Broker.State {
	case "up":
		out.Broker = good("up")
	case "down":
		out.Broker = bad("down")
	default:
		out.Broker = plain(cmp.Or(n.Broker.State, "unknown"))
	}
	out.BrokerNote = strings.TrimSpace(n.Broker.Kind + " " + n.Broker.Error)
	if p := n.Broker.Profile; p != nil && p.AppendMode != broker.Pipelined {
		out.BrokerNote += ", append mode " + string(p.AppendMode)
	}
	if p := n.Broker.Profile; p != nil && p.Transactions.Reason != "" {
		out.BrokerNote += ", no transactions, because " + p.Transactions.Reason
	}
	if n.Excused {
		out.BrokerNote = strings.TrimSpace("excused " + out.BrokerNote)
	}
	if n.Drained {
		out.BrokerNote = strings.TrimSpace("drained " + out.BrokerNote)
	}
	out.Kafka = KafkaAddresses(n)
	if r := n.Recovery; r != nil {
		out.Disk = progress.Bytes(r.Log.Disk)
		out.Retained = progress.Bytes(r.Log.Retained) + " of " + progress.Bytes(r.Log.Limit) + " retained"
	}
	return out
}

func newPageGroup(g *status.Group, nodes []status.Node) pageGroup {
	out := pageGroup{ID: g.Group, Term: g.Term, Leader: bad("none")}
	if g.Leader > 0 {
		out.Leader = calm("node " + strconv.Itoa(int(g.Leader)))
	}
	for i := range nodes {
		var m pageMember
		for _, s := range g.Members {
			if s.Node != nodes[i].ID {
				continue
			}
			m = pageMember{Role: s.Role, Chip: warn(s.Role), Commit: count(s.Commit), Applied: count(s.Applied), Broker: count(s.Broker), Lag: count(s.Lag)}
			if s.Witness {
				m.Broker = "–"
			}
			switch s.Role {
			case "leader":
				m.Chip = calm(s.Role)
			case "follower":
				m.Chip = plain(s.Role)
			}
			if s.LagSeconds >= 1 {
				m.Behind = shortSpan(time.Duration(s.LagSeconds*float64(time.Second))) + " behind · " + progress.Bytes(s.LagBytes) + s.TimeLeft()
			}
			if s.Lag > fitness.FarBehind {
				m.Chip = warn(s.Role + ", far behind")
			} else if s.Slow {
				m.Chip = warn(s.Role + ", slow")
			}
		}
		out.Members = append(out.Members, m)
	}
	return out
}

func (p *page) addCopies(n *status.Node) {
	if n.Recovery == nil || n.Recovery.Copy == nil {
		return
	}
	c := n.Recovery.Copy
	left := "time left unknown"
	if c.Seconds >= 0 {
		left = "about " + shortSpan(time.Duration(c.Seconds*float64(time.Second))) + " left"
	}
	if c.Throttled {
		left += ", slowed for the clients"
	}
	var offsets, bytes int64
	for i := range c.UnderWay {
		w := &c.UnderWay[i]
		offsets, bytes = offsets+max(0, w.To-w.At), bytes+w.Bytes
	}
	whole := pageCopy{Node: n.ID, Whole: true, Percent: fmt.Sprintf("%.1f", c.Percent), Partition: "all: " + plural(c.Partitions, "partition") + " to go",
		Note: fmt.Sprintf("%.1f %% · %s/s · %s", c.Percent, progress.Bytes(int64(c.BytesPerSecond)), left), Left: count(offsets), Bytes: progress.Bytes(bytes)}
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
			line.From = "node " + strconv.Itoa(int(w.Peer))
		}
		p.Copies = append(p.Copies, line)
	}
}

// addOffline lists the offline replicas. Copies in progress have their own list, if the node reports them.
func (p *page) addOffline(st *status.Cluster, now time.Time) {
	var all []pageOffline
	copying := make(map[int32]bool)
	for i := range p.Copies {
		copying[p.Copies[i].Node] = true
	}
	for i := range st.Nodes {
		for _, r := range st.Nodes[i].Rebuilds {
			state := warn("rebuild: " + status.StageWords(r))
			if r.Stage == monitor.StageFrozen {
				state = bad("rebuild: " + status.StageWords(r))
			}
			all = append(all, pageOffline{Name: r.Topic, Node: st.Nodes[i].ID, State: state, Since: ago(now.Sub(r.Since)), Why: r.Detail()})
		}
	}
	for _, g := range st.Groups {
		for _, m := range g.Members {
			for i := range m.Offline {
				t := &m.Offline[i]
				if apply.State(t.State) == apply.StateCopying && copying[m.Node] {
					continue
				}
				state := warn(t.State)
				if apply.State(t.State) == apply.StateQuarantined {
					state = bad(t.State)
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

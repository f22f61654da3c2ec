package display

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/progress"
)

// VerboseStatus writes what Status does, the details that need no action, and the tables of nodes, Raft groups and Raft logs.
func VerboseStatus(w io.Writer, st *status.Cluster) error {
	if err := Status(w, st); err != nil {
		return err
	}

	printDetails(w, st)
	fmt.Fprintln(w)
	t := NewTable(w, "NODE\tKAFKA\tRAFT\tBROKER\tSTATE\tINCARNATION\tPROBLEM")
	for _, n := range st.Nodes {
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\t%s\t%s\n", n.ID, Dash(Listeners(&n)), Dash(n.Raft),
			brokerText(n.Broker), nodeState(&n), Dash(ShortID(n.Incarnation)), Dash(WithoutControls(n.Problem)))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	t = NewTable(w, "GROUP\tLEADER\tTERM\tNODE\tROLE\tCOMMIT\tAPPLIED\tBROKER\tLAG\tBEHIND")
	for _, g := range st.Groups {
		group := strconv.Itoa(int(g.Group))
		leader := Dash(leaderID(g.Leader))
		term := strconv.FormatUint(g.Term, 10)
		if len(g.Members) == 0 {
			fmt.Fprintf(t, "%s\t%s\t%s\t-\t-\t-\t-\t-\t-\t-\n", group, leader, term)
		}
		for _, m := range g.Members {
			fmt.Fprintf(t, "%s\t%s\t%s\t%d\t%s\t%d\t%d\t%s\t%d\t%s\n", group, leader, term, m.Node, m.Role, m.Commit, m.Applied, brokerIndex(&m), m.Lag, behind(&m))
			group = ""
			leader = ""
			term = "" // only in the first row of a group
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	return printRecovery(w, st)
}

// maxUnderReplicatedShown bounds the partitions that the text names. The JSON has more.
const maxUnderReplicatedShown = 5

func printUnderReplicated(w io.Writer, r *safety.Report) {
	if r.UnderReplicated == 0 {
		return
	}

	fmt.Fprintf(w, "  under-replicated partitions: %d\n", r.UnderReplicated)
	shown := r.Partitions[:min(len(r.Partitions), maxUnderReplicatedShown)]
	for _, p := range shown {
		fmt.Fprintf(w, "    %s  complete on: %s  not on: %s\n", p.Name(), Dash(IDList(p.Complete)), IDList(p.Incomplete))
	}
	if more := r.UnderReplicated - len(shown); more > 0 {
		fmt.Fprintf(w, "    and %d more\n", more)
	}
}

func printShareGroups(w io.Writer, s status.ShareGroups) {
	for _, g := range s.Groups {
		fmt.Fprintf(w, "  share group %q: %d members, lag %d, %d records locked\n", g.Name, g.Members, g.Lag, g.Locks)
	}
	if more := s.Total - len(s.Groups); more > 0 {
		fmt.Fprintf(w, "  %d more share groups: kafka-share-groups.sh lists them\n", more)
	}
}

// printDetails writes the facts that Status leaves out.
func printDetails(w io.Writer, st *status.Cluster) {
	printProfiles(w, st)
	if t := st.Transactions; t.On {
		fmt.Fprintf(w, "  transactions: on, %d open, %d transactional ids\n", t.Open, t.IDs)
	}
	printShareGroups(w, st.ShareGroups)
	for _, a := range st.Floating {
		if isWithOwner(a) {
			fmt.Fprintln(w, "  floating address:", a)
		}
	}
}

func brokerIndex(m *status.Replica) string {
	if m.Witness {
		return "-"
	}
	return strconv.FormatUint(m.Broker, 10)
}

// behind returns how far a broker is behind, in time and bytes, and when it will have caught up.
func behind(m *status.Replica) string {
	if m.LagSeconds == 0 && m.LagBytes == 0 && m.CatchUpSeconds == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1fs %s%s", m.LagSeconds, mib(m.LagBytes), m.TimeLeft())
}

// printRecovery prints the size of each node's log and the progress of its copies.
func printRecovery(w io.Writer, st *status.Cluster) error {
	fmt.Fprintln(w)
	t := NewTable(w, "NODE\tRAFT LOG\tUNFLUSHED/LIMIT\tDISK\tCOPYING\tVERIFIED")
	for _, n := range st.Nodes {
		r := n.Recovery
		if r == nil {
			fmt.Fprintf(t, "%d\t-\t-\t-\t-\t-\n", n.ID)
			continue
		}
		verified := ScrubProgress(r.Scrub)
		if n.Witness {
			verified = "-"
		}
		fmt.Fprintf(t, "%d\t%s\t%s/%s\t%s\t%s\t%s\n", n.ID, mib(r.Log.Bytes), mib(r.Log.Retained), mib(r.Log.Limit),
			mib(r.Log.Disk), CopyProgress(r.Copy), verified)
	}
	return t.Flush()
}

func mib(n int64) string { return fmt.Sprintf("%.0fMiB", float64(n)/(1<<20)) }

// CopyProgress returns the progress of copying: percent, rate and time left.
func CopyProgress(c *announce.CopyReport) string {
	if c == nil {
		return "-"
	}
	return fmt.Sprintf("%.0f%% of %d partitions, %.1fMiB/s, %s", c.Percent, c.Partitions, c.BytesPerSecond/(1<<20), c.TimeLeft())
}

func headline(st *status.Cluster) string {
	health := "healthy"
	if !st.Healthy {
		health = "NOT HEALTHY"
	}
	if len(st.OneCopy) > 0 {
		health += ", one copy"
	}
	if st.Backup != nil && st.Backup.Stopped {
		health += ", BACKUP STOPPED"
	}
	catalog := "no catalog leader"
	if len(st.Groups) > 0 && st.Groups[0].Leader > 0 {
		catalog = fmt.Sprintf("catalog led by node %d", st.Groups[0].Leader)
	}
	return fmt.Sprintf("cluster %s  %s  %s  %s  topics %d  (asked node %d)",
		st.ClusterID, health, catalog, Tolerance(st), st.Topics, st.NodeID)
}

// Tolerance returns how many more nodes may fail before a partition stops.
func Tolerance(st *status.Cluster) string {
	t := st.Tolerance()
	of := fmt.Sprintf("%d/%d nodes", t.Up, len(st.Nodes))

	doubt := ""
	if silent := st.StalePeers(); silent != nil {
		doubt = " by old reports of " + status.NodeList(silent)
	}

	switch {
	case st.AskedIsOutside() && len(st.Nodes) == 1:
		return "this node takes no part yet"
	case t.Spare < 0 && st.AskedIsOutside():
		return "this node takes no part: ask another"
	case t.Spare < 0 && t.AnyMajority:
		return of + ", no majority in some Raft groups"
	case t.Spare < 0:
		return of + ", no majority: nothing can be written"
	case t.Spare == 1:
		return of + ", tolerates 1 failure" + doubt
	}
	return fmt.Sprintf("%s, tolerates %d failures%s", of, t.Spare, doubt)
}

// Listeners returns the addresses at which a node serves clients.
func Listeners(n *status.Node) string { return strings.Join(admin.KafkaAddresses(n), ",") }

func brokerText(b status.Broker) string {
	text := b.State
	if b.Kind != "" {
		text += " (" + b.Kind + ")"
	}
	if b.Error != "" {
		text += ": " + WithoutControls(b.Error)
	}
	return text
}

func nodeState(n *status.Node) string {
	state := "unreachable"
	if n.Alive {
		state = "alive"
	}
	if n.Excused {
		state += ", excused"
	}
	if n.Drained {
		state += ", drained"
	}
	return state
}

func leaderID(id int32) string {
	if id <= 0 {
		return ""
	}
	return strconv.Itoa(int(id))
}

// ShortID returns the part of an incarnation that people compare.
func ShortID(id string) string { return id[:min(len(id), 8)] }

// ScrubProgress returns how much of a node's replicas is scrubbed.
func ScrubProgress(s repair.ScrubStatus) string {
	if s.Awaited != nil {
		return "scrubbing: " + s.Awaited.String()
	}

	text := fmt.Sprintf("%d/%d partitions", s.Verified, s.Partitions)
	if s.OldestPassSeconds > 0 {
		text += fmt.Sprintf(", oldest pass %s ago", progress.Seconds(float64(s.OldestPassSeconds)))
	}
	return text
}

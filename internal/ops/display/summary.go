package display

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

// Status writes the verdict, then what needs attention, the state of the records, the clients and the backup, and a line for
// each node.
//
// Scripts find the tables of VerboseStatus by their headers, by the empty lines between them, or by a node's id in the first
// field. So the lines below the headline have none of the three: each is indented, and begins with a word.
func Status(w io.Writer, st *status.Cluster) error {
	fmt.Fprintln(w, headline(st))

	summary := st.Summary()
	for _, f := range summary.Findings {
		label := "cause"
		if f.Level == finding.Warning {
			label = "warning"
		}
		printLine(w, label, f.What)
		printLine(w, "next", f.Step())
	}

	printLine(w, "records", summary.Records.String())
	printUnderReplicated(w, &st.Safety)
	printLine(w, "clients", summary.Clients.String())
	printUnusual(w, st)
	printBackup(w, st)
	return printNodeLines(w, st)
}

func printLine(w io.Writer, label, text string) {
	fmt.Fprintf(w, "  %-8s %s\n", label+":", WithoutControls(text))
}

// printUnusual writes the states that are no finding, but may explain what clients see.
func printUnusual(w io.Writer, st *status.Cluster) {
	if t := st.Transactions; !t.On && t.Reason != "" { // without a reason, the node does not know yet
		printLine(w, "transactions", fmt.Sprintf("off, %d open: %s", t.Open, t.Reason))
	}
	for _, a := range st.Floating {
		if !isWithOwner(a) {
			printLine(w, "floating address", a.String())
		}
	}
}

func isWithOwner(a status.FloatingAddress) bool { return slices.Equal(a.HeldBy, []int32{a.Node}) }

// printBackup does not align its text, because scripts search for words such as "backup: complete".
func printBackup(w io.Writer, st *status.Cluster) {
	b := st.Backup
	if b == nil && len(st.Nodes) == 1 {
		fmt.Fprintln(w, "  backup: none, because backup.to is not set")
		return
	}
	if down := st.DownNodes(); b == nil && down != nil {
		fmt.Fprintf(w, "  backup: not running; it may be paused, if backup.to is set only on %s\n", status.NodeList(down))
		return
	}
	if b == nil {
		fmt.Fprintln(w, "  backup: none, because no node has backup.to")
		return
	}

	fmt.Fprintln(w, "  backup:", b)
	if b.ExcludedCount > 0 {
		printLine(w, "not in the backup", b.ExcludedText())
	}
}

func printNodeLines(w io.Writer, st *status.Cluster) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for i := range st.Nodes {
		n := &st.Nodes[i]
		cells := []string{st.StateOf(n)}
		if n.Alive {
			cells = append(cells, nodeFacts(st, n)...)
		}
		fmt.Fprintf(t, "  node %d:\t%s\n", n.ID, strings.Join(cells, "\t"))
	}
	return t.Flush()
}

func nodeFacts(st *status.Cluster, n *status.Node) []string {
	broker := "broker " + n.Broker.State
	if n.Witness {
		broker = "no broker"
	}

	disk := "disk free " + Dash(n.DiskFree())
	if n.Disk != nil && n.Disk.BrokerUnknown {
		disk += " in data_dir"
	}

	facts := []string{"version " + Dash(WithoutControls(n.Version)), broker, disk}
	if behind := st.Behind(n); behind != "" {
		facts = append(facts, behind)
	}
	if refills := n.Refills(); refills > 0 {
		facts = append(facts, fmt.Sprintf("replicas copied from other brokers since its start: %d", refills))
	}
	return facts
}

package display

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

// Summary writes the lines below the headline.
//
// Scripts find the tables by their headers, by the empty lines between them, or by a node's id in the first field. So these
// lines have none of the three: each is indented, and begins with a word.
func Summary(w io.Writer, st *status.Cluster) error {
	line := func(label, text string) { fmt.Fprintf(w, "  %-8s %s\n", label+":", WithoutControls(text)) }

	summary := st.Summary()
	line("records", summary.Records.String())
	line("clients", summary.Clients.String())

	for _, f := range summary.Findings {
		label := "cause"
		if f.Level == finding.Warning {
			label = "warning"
		}
		line(label, f.What)
		line("next", f.Step())
	}
	if len(summary.Findings) == 0 {
		line("next", "nothing to do")
	}

	return printNodeLines(w, st)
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
		facts = append(facts, fmt.Sprintf("replicas found empty or short since its start: %d", refills))
	}
	return facts
}

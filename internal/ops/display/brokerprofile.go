package display

import (
	"fmt"
	"io"

	"lockstep/internal/broker"
	"lockstep/internal/cluster/status"
)

// printProfiles writes a line for each difference between a broker and Kafka.
func printProfiles(w io.Writer, st *status.Cluster) {
	for _, n := range st.Nodes {
		p := n.Broker.Profile
		if p == nil {
			continue
		}
		if p.AppendMode == broker.Serial {
			fmt.Fprintf(w, "  broker of node %d: append mode serial (%s): %s\n", n.ID, p.Reason, p.Effect)
		}
		for _, l := range p.AllLimitations() {
			fmt.Fprintf(w, "  broker of node %d: %s: %s\n", n.ID, l.What, l.Effect)
		}
	}
}

package main

import (
	"fmt"
	"io"

	"lockstep/internal/broker"
	"lockstep/internal/broker/leaderendpoint"
	"lockstep/internal/cluster/status"
)

// printProfiles writes a line for the way in which each broker is written, and for each difference between a broker and Kafka.
func printProfiles(w io.Writer, st *status.Cluster) {
	for _, n := range st.Nodes {
		p := n.Broker.Profile
		if p == nil {
			continue
		}
		if p.Following.Active {
			fmt.Fprintf(w, "  broker of node %d: fetches its records from its node, as a follower\n", n.ID)
		} else if p.Following.Reason != "" && p.Following != leaderendpoint.Disabled {
			fmt.Fprintf(w, "  broker of node %d: is written with Produce requests: %s\n", n.ID, p.Following.Reason)
		}
		if p.AppendMode == broker.Serial {
			fmt.Fprintf(w, "  broker of node %d: append mode serial (%s): %s\n", n.ID, p.Reason, p.Effect)
		}
		for _, l := range p.AllLimitations() {
			fmt.Fprintf(w, "  broker of node %d: %s: %s\n", n.ID, l.What, l.Effect)
		}
	}
}

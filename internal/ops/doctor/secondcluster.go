package doctor

import (
	"context"
	"fmt"
	"slices"

	"lockstep/configs"
	"lockstep/internal/cluster/status"
)

// secondClusterCheck checks that the node would not start a second cluster if it lost its disks.
func secondClusterCheck(cfg configs.Config) Check {
	return Check{"second cluster", func(ctx context.Context) []Finding {
		st, _ := askStatus(ctx, cfg.Admin) // if the node does not run, raft.peers is all that is known
		return secondClusterFindings(cfg, st.Nodes)
	}}
}

func secondClusterFindings(cfg configs.Config, members []status.Node) (out []Finding) {
	const rule = ": docs/operating/members.md#who-may-start-a-cluster"
	if !cfg.MayFound() {
		return ok("this node only joins, and never starts a cluster")
	}

	if needed := cfg.BootstrapNodes(); needed < len(cfg.Raft.Peers) {
		out = append(out, Finding{Severity: Warning,
			What: fmt.Sprintf("%d of the %d nodes in raft.peers can start a cluster without the others", needed, len(cfg.Raft.Peers)),
			Why: "if they start with empty disks while the others are unreachable, they start a second cluster (split brain), " +
				"which has none of the old records and accepts new ones",
			Next: "remove raft.bootstrap_quorum: majority from every node" + rule})
	}

	var unlisted []int32
	for _, n := range members {
		if !slices.ContainsFunc(cfg.Raft.Peers, func(p configs.Peer) bool { return p.ID == n.ID }) {
			unlisted = append(unlisted, n.ID)
		}
	}
	if unlisted != nil {
		out = append(out, Finding{Severity: Warning, What: "raft.peers does not list " + status.NodeList(unlisted),
			Why:  "if this node loses its disks, it waits only for the nodes that it lists, and may start a second cluster",
			Next: "list every member in raft.peers, which needs no restart" + rule})
	}

	if out == nil {
		return ok("with empty disks this node would wait for all of raft.peers")
	}
	return out
}

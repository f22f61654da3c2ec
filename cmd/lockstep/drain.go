package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
)

func drainCommand() *cobra.Command {
	var f adminFlags
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Transfer all leadership away from a node, for maintenance",
		Long: `Transfer all leadership away from a node, for example before you reboot its machine or upgrade its
broker. The node stays drained, even across restarts, until you run lockstep undrain.

A drained node keeps its vote and its replicas. It leads only if no other node can, or briefly
after it wins an election.

The exit code is 0 when it is safe to stop the node: the other nodes lead every Raft group, have
complete replicas and form a majority, and no node reports a problem that would prevent a restart,
such as failing DNS. The exit code is 1 if --wait expires first. In both cases the node stays
drained. A cluster of two nodes needs both votes, so exit code 0 then means only that you may stop
the broker. The only node of a cluster cannot be drained.`,
		Example: `  lockstep drain 2`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := nodeArg(args[0])
			if err != nil {
				return err
			}
			if wait <= 0 || wait > maxStatusWait {
				return fmt.Errorf("--wait %s: must be above 0 and at most %s", wait, maxStatusWait)
			}
			return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				warnings, err := client.ChangeMember(ctx, addr, admin.MemberChange{Action: admin.MemberDrain, Node: id})
				if err != nil {
					return explainRefusedDrain(ctx, client, addr, id, err)
				}
				printWarnings(cmd, warnings)
				if err := awaitDrained(ctx, cmd, client, addr, id, wait); err != nil {
					return err
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "node %d is drained, and leads nothing; lockstep undrain %[1]d lets it lead again\n", id)
				return err
			})
		},
	}
	f.add(cmd)
	cmd.Flags().DurationVar(&wait, "wait", time.Minute, "how long to wait for the other nodes to take over all leadership")
	return cmd
}

// explainRefusedDrain replaces the cluster's advice if the node is its only one.
func explainRefusedDrain(ctx context.Context, client *admin.Client, addr string, id int32, refusal error) error {
	if admin.NeedsLogin(refusal) {
		return refusal
	}
	st, _, err := client.Status(ctx, addr)
	if err != nil || len(st.Nodes) != 1 || st.Nodes[0].ID != id {
		return refusal
	}
	return fmt.Errorf("node %d is the only node, so no other can take over its clients: restart it or its broker without lockstep drain, "+
		"and the clients wait meanwhile; see docs/operating/reboot.md#with-one-node", id)
}

// awaitDrained waits until the cluster can do without node id. If the wait runs out, it prints the status and fails.
func awaitDrained(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string, id int32, wait time.Duration) error {
	seen, left := awaitStatus(ctx, client, []string{addr}, wait, func(s *seenStatus) string {
		if s.err != nil {
			return "no status was read"
		}
		return stillNeeded(&s.Cluster, id)
	})
	if left == "" {
		return nil
	}

	unread := seen.print(cmd.OutOrStdout(), textFlag(cmd, "output"), false)
	return errors.Join(fmt.Errorf("node %d is drained, but %s: do not stop it yet", id, left), unread)
}

// stillNeeded says why a node must not be stopped, "" if it may be.
func stillNeeded(st *status.Cluster, id int32) string {
	if i := slices.IndexFunc(st.Groups, func(g status.Group) bool { return g.Leader == id || g.Leader == 0 }); i >= 0 {
		return fmt.Sprintf("no other node leads Raft group %d", st.Groups[i].Group)
	}
	return st.Safety.Needed[id]
}

func undrainCommand() *cobra.Command {
	return memberRequest(&cobra.Command{
		Use:   "undrain NODE",
		Short: "Let a drained node lead again",
		Long: `Let a drained node lead again. Leadership returns to the node once it has been healthy for
raft.leader_rebalance_delay and its broker has caught up.

If the node was drained by lockstep exchange begin, undraining it cancels the exchange. The
command then prints a warning and, on a terminal, asks for confirmation. To complete an exchange,
run lockstep exchange finish instead.`,
		Example: `  lockstep undrain 2`,
	}, admin.MemberUndrain, "accepted: node %d may lead again\n")
}

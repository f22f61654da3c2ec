package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/admin"
)

func drainCommand() *cobra.Command {
	var f adminFlags
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all leadership off a node, and keep it off",
		Long: `Move all leadership off a node, and keep it off until lockstep undrain, also across the node's
restarts. Use it before you reboot a machine or upgrade its broker.

The node keeps its vote and its replicas. It leads only while no other node can, and for a
moment after it has won an election. The exit code is 0 when the node may be stopped: other nodes
lead everything, have complete replicas, and are a majority, and no node reports an obstacle to a
restart, such as failing DNS. It is 1 after --wait. The node stays drained in both cases. A cluster
of two needs both votes: there 0 says only that the broker may stop.`,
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
					return err
				}
				printWarnings(cmd, warnings)
				if err := awaitDrained(ctx, cmd, client, addr, id, wait); err != nil {
					return err
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "node %d is drained, and leads nothing; lockstep undrain %[1]d ends that\n", id)
				return err
			})
		},
	}
	f.add(cmd)
	needsToken(cmd)
	cmd.Flags().DurationVar(&wait, "wait", time.Minute, "how long the other nodes may take to lead everything")
	return cmd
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

	unread := seen.print(cmd.OutOrStdout(), textFlag(cmd, "output"))
	return errors.Join(fmt.Errorf("node %d is drained, but %s: do not stop it yet", id, left), unread)
}

// stillNeeded says why a node must not be stopped, "" if it may be.
func stillNeeded(st *status.Cluster, id int32) string {
	if i := slices.IndexFunc(st.Groups, func(g status.Group) bool { return g.Leader == id || g.Leader == 0 }); i >= 0 {
		return fmt.Sprintf("no other node leads Raft group %d", st.Groups[i].Group)
	}
	return st.Counted().Needed[id]
}

func undrainCommand() *cobra.Command {
	return memberRequest(&cobra.Command{
		Use:   "undrain NODE",
		Short: "Let a drained node lead again",
		Long: `Let a drained node lead again. It gets its Raft groups back when it has been healthy for
raft.leader_rebalance_delay, and its broker has caught up.

If the node was drained by lockstep exchange begin, this cancels the exchange. The command says
so, and asks on a terminal. To complete an exchange, run lockstep exchange finish instead.`,
		Example: `  lockstep undrain 2`,
	}, admin.MemberUndrain, "accepted: node %d may lead again\n")
}

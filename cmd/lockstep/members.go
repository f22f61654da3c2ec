package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
)

func membersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "members",
		Short: "Show, add, remove and replace nodes of a running cluster",
		Long: `Show, add, remove and replace nodes of a running cluster.

A new node gets its vote once its broker has caught up. A leaving node first transfers its
leadership. Any running node accepts these commands, and lockstep members list shows the progress.

Only one membership change can run at a time: while a node joins or leaves, commands for other
nodes are refused. If a change cannot finish because another node is lost, cancel the change
first, and then replace the lost node. To cancel, run members add NODE for a leaving node, or
members remove NODE for a joining node.

As an exception, two nodes can join a single-node cluster at the same time. They get their votes
together, because a cluster of two stops when either node is down.`,
		Example: `  lockstep members list`,
		Args:    cobra.NoArgs,
	}
	cmd.AddCommand(membersListCommand(), membersSetCommand(), membersAddCommand(), membersExcuseCommand(),
		memberRequest(&cobra.Command{
			Use:   "remove NODE",
			Short: "Remove a node permanently",
			Long: `Remove a node permanently. The node transfers its leadership and leaves every Raft group. The
command is refused unless a majority of the other nodes is healthy and has correct replicas of
everything. The node's broker keeps its data. Stop the node when lockstep members list shows it as
gone.`,
			Example: `  lockstep members remove 3`,
		}, admin.MemberRemove, "accepted: node %d is leaving; when lockstep members list shows it as gone, stop it\n"),
		memberRequest(&cobra.Command{
			Use:   "replace NODE",
			Short: "Replace a node that lost its disk or moved to a new machine",
			Long: `Replace a node, keeping its id. The old node is removed from every Raft group, and the next node
that starts with this id and an empty data_dir takes its place. If the old node is still running
and voting, the command prints a warning and, on a terminal, asks for confirmation. A script that
runs on a terminal must pass --yes.

The command is refused unless the other brokers have all of the cluster's records. The old broker
may still have the only copy of topics that wait for adoption or are kept aside, so move its data
aside instead of deleting it. The output lists such topics, as far as the cluster knows them.

Start the new node with raft.join: true and an empty broker, and it copies the data from the other
nodes. Topics left on the broker would be quarantined, because without the old data_dir the node
cannot verify that their records are the cluster's.

After a split brain, the node may be a member of another cluster with the same cluster.id. The
command then requires --discard: see docs/operating/split-brain.md.`,
			Example: `  lockstep members replace 2`,
		}, admin.MemberReplace, "accepted: the old node %d is leaving the Raft groups; "+
			"keep its data, and start the new one as in docs/operating/lost-machine.md\n"))
	return cmd
}

func membersAddCommand() *cobra.Command {
	cmd := memberRequest(&cobra.Command{
		Use:   "add NODE [--address HOST:PORT]",
		Short: "Add a new or removed node, or cancel a removal",
		Long: `Add a new node, or a node that was removed. The node may already be running. It needs an empty
data_dir and an empty broker. lockstep init add writes its files. If you write the configuration
yourself, set raft.join: true, and list the new node and at least one running node in raft.peers.

To grow from one node to three, add both new nodes before you start either. They then get their
votes together, and the cluster never depends on the second machine.

With --witness, the node has no broker: start it with node.witness: true. A witness votes and
stores the Raft logs, so that a cluster with two brokers survives the loss of one. A cluster can
have only one witness.

Without --address, the command cancels the removal of a node that is still leaving. The node stays
in the cluster, and rejoins the Raft groups that it has left.`,
		Example: `  lockstep members add 4 --address kafka-4.example:7400`,
	}, admin.MemberAdd, "accepted: node %d stays; lockstep members list shows it as a member when it is in every Raft group\n")
	cmd.Flags().String("address", "", "the new node's raft.advertise, host:port")
	cmd.Flags().Bool("witness", false, "the new node is a witness: a voter without a broker")
	return cmd
}

func membersExcuseCommand() *cobra.Command {
	return memberRequest(&cobra.Command{
		Use:   "excuse NODE",
		Short: "Let a cluster with a witness stop waiting for a node's broker",
		Long: `Let a cluster with a witness stop waiting for a node's broker.

In a cluster with a witness, the Raft logs keep every record until all brokers have it. If a
broker is down or behind, the logs grow, and producers are blocked once they reach
raft.log_limit_bytes. After this command, the logs no longer keep records for the excused node,
and producers continue.

Risk: new records then have only one copy. They are lost if the other broker's disk fails.

When the node returns, its broker copies the missing records. Once it has caught up, the node is
no longer excused. With raft.excuse_at_limit: true, the cluster excuses a node automatically at
the limit.`,
		Example: `  lockstep members excuse 2`,
	}, admin.MemberExcuse, "accepted: node %d is excused; new records have one copy until its broker has everything again\n")
}

// memberRequest makes cmd send a membership request about one node. done is the format of the success message.
func memberRequest(cmd *cobra.Command, action, done string) *cobra.Command {
	var f adminFlags
	var discard, yes bool
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := nodeArg(args[0])
		if err != nil {
			return err
		}
		address := textFlag(cmd, "address")
		if address != "" {
			if err := checkHostPort(address); err != nil {
				return fmt.Errorf("--address %q: %w", address, err)
			}
			done = "accepted: node %d may join; start it if it does not run yet: see docs/operating/add-node.md\n"
		}
		if witness, _ := cmd.Flags().GetBool("witness"); witness { // it fails for a command without the flag
			if address == "" {
				return errors.New("--witness needs --address HOST:PORT")
			}
			action = admin.MemberAddWitness
			done = "accepted: node %d may join; start it with node.witness: true if it does not run yet: see docs/operating/add-node.md\n"
		}
		if discard && action == admin.MemberRemove { // the cluster may never have had the node
			done = "accepted: node %d is being removed; stop it when lockstep members list no longer has it, or shows it as gone\n"
		}
		return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
			change := admin.MemberChange{Action: action, Node: id, Address: address, Discard: discard}
			if err := confirmChange(ctx, cmd, client, addr, change, yes); err != nil {
				return err
			}

			warnings, err := client.ChangeMember(ctx, addr, change)
			if err != nil {
				return err
			}
			printWarnings(cmd, warnings)
			_, err = fmt.Fprintf(cmd.OutOrStdout(), done, id)
			return err
		})
	}
	f.add(cmd)
	if slices.Contains([]string{admin.MemberAdd, admin.MemberRemove, admin.MemberReplace}, action) {
		cmd.Flags().BoolVar(&discard, "discard", false, "discard the node's records if it is a member of another cluster")
	}
	if action != admin.MemberExcuse {
		yesFlag(cmd, &yes)
	}
	return cmd
}

func logLevelCommand() *cobra.Command {
	var addr string
	cmd := &cobra.Command{
		Use:       "log-level LEVEL",
		Short:     "Set a running node's log level: trace, debug, info, warn or error",
		Example:   `  lockstep log-level debug --admin kafka-2.example:7501`,
		Args:      cobra.ExactArgs(1),
		ValidArgs: []string{"trace", "debug", "info", "warn", "error"},
		RunE: func(cmd *cobra.Command, args []string) error {
			return askOne(cmd, addr, func(ctx context.Context, client *admin.Client) error {
				if err := client.LogLevel(ctx, addr, args[0]); err != nil {
					return err
				}
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "the node at %s logs at %s until it is restarted\n", addr, args[0])
				return err
			})
		},
	}
	connectToOne(cmd, &addr, "the node")
	return cmd
}

func nodeArg(s string) (int32, error) {
	id, err := strconv.ParseInt(s, 10, 32)
	if err != nil || id < 1 {
		return 0, fmt.Errorf("node %q: must be a node's id, a number above 0", s)
	}
	return int32(id), nil
}

// askAny tries do on each node of --admin until one is reachable.
func (f *adminFlags) askAny(cmd *cobra.Command, do func(ctx context.Context, client *admin.Client, addr string) error) error {
	return f.withClient(cmd, func(ctx context.Context, client *admin.Client) error {
		var errs []error
		for _, addr := range f.addrs {
			err := do(ctx, client, addr)
			if err == nil || !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.EHOSTUNREACH) {
				return err
			}
			errs = append(errs, err)
		}
		return fmt.Errorf("no node responds; is one running, and is --admin its admin.listen?\n%w", errors.Join(errs...))
	})
}

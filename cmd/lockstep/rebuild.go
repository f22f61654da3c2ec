package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/adopt/readopt"
	"lockstep/internal/replica/rebuild"
)

func rebuildCommand() *cobra.Command {
	var addr string
	var o rebuild.Options
	var acceptLoss bool
	var group uint32
	var from int32
	cmd := &cobra.Command{
		Use:   "rebuild TOPIC",
		Short: "Replace a topic's bad replica on one node's broker",
		Long: `Replace a topic's bad replica on the broker of the node at --admin.

If a broker has a bad replica of a topic, its node quarantines the topic and does not serve it. A
rebuild deletes the replica and copies the topic from the other nodes' brokers. It starts once a
majority of the other nodes have scrubbed their own replicas. Outdated or empty replicas are not
counted, and rebuilding such a replica needs only one other replica. With recovery.rebuild: auto,
the node starts the rebuild automatically.

Records that only this broker has are first saved in the node's data_dir, regardless of their
size: see lockstep saved. With --discard, they are deleted instead.

With --force, one complete replica on another node is enough, and topics from before Lockstep are
replaced too.

A cluster of one node has no other replica. There the command deletes nothing, and serves the topic
again as the broker has it, including records that were written directly. If acknowledged records
may be missing, it lists their offsets, and continues only with --accept-loss.

If status reports a key conflict (the brokers disagree on the latest values of keys, and the nodes
cannot tell which is right), run this command against the node whose broker is wrong.

If status reports that the nodes disagree on the state of a Raft group and no majority decides,
pass --group and --from instead of a topic. The node at --admin then takes its state from the node
in --from, and rebuilds the topics that differ.`,
		Example: `  lockstep rebuild orders --admin kafka-2.example:7501
  lockstep rebuild --group 1 --from 3 --admin kafka-2.example:7501`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("group") {
				return cobra.ExactArgs(0)(cmd, args)
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return askOne(cmd, addr, func(ctx context.Context, client *admin.Client) error {
				if len(args) == 0 {
					return takeState(ctx, cmd, client, addr, group, from)
				}
				return rebuildTopic(ctx, cmd, client, addr, readopt.Request{Topic: args[0], AcceptLoss: acceptLoss, Discard: o.Discard}, o)
			})
		},
	}
	connectToOne(cmd, &addr, "the node whose broker has the bad replica")
	cmd.Flags().BoolVar(&o.Force, "force", false, "accept one complete replica elsewhere, and also replace topics from before lockstep")
	cmd.Flags().BoolVar(&o.Discard, "discard", false, "delete the records that only this broker has, without saving them")
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "in a cluster of one: give up acknowledged records that the broker no longer has")
	cmd.Flags().Uint32Var(&group, "group", 0, "the Raft group whose state has diverged, instead of a topic")
	cmd.Flags().Int32Var(&from, "from", 0, "with --group: id of the node whose state is correct")
	cmd.MarkFlagsRequiredTogether("group", "from")
	cmd.MarkFlagsMutuallyExclusive("group", "force")
	cmd.MarkFlagsMutuallyExclusive("group", "discard")
	cmd.MarkFlagsMutuallyExclusive("group", "accept-loss")
	return cmd
}

func rebuildTopic(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string, q readopt.Request, o rebuild.Options) error {
	result, err := client.Readopt(ctx, addr, q)
	switch {
	case err != nil:
		return err
	case !result.HasPeers:
		return printReadopted(cmd, q.Topic, result)
	case q.AcceptLoss:
		return errors.New("--accept-loss is for a cluster of one node: in this cluster, run lockstep accept-loss")
	}

	if err := client.Rebuild(ctx, addr, q.Topic, o); err != nil {
		return fmt.Errorf("%w (lockstep status names what is quarantined, and on which node)", err)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "accepted: topic %s is rebuilt as soon as the other nodes' replicas are scrubbed; lockstep status --wait 1h shows the progress\n", q.Topic)
	return err
}

func printReadopted(cmd *cobra.Command, topic string, result *readopt.Result) error {
	w := cmd.OutOrStdout()
	for _, l := range result.Losses {
		fmt.Fprintf(w, "given up: %s, unless the broker has them\n", l)
	}
	printRescued(cmd, result.Saved)
	if result.Aborted > 0 {
		fmt.Fprintf(w, "aborted: %d transactions that were open in the topic\n", result.Aborted)
	}
	_, err := fmt.Fprintf(w, "topic %s is served again from the broker's log, with its configs and committed offsets\n", topic)
	return err
}

func takeState(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string, group uint32, from int32) error {
	if err := client.ReplaceState(ctx, addr, group, from); err != nil {
		return err
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "accepted: the node takes the state of Raft group %d from node %d; lockstep status --wait 1h shows the progress\n", group, from)
	return err
}

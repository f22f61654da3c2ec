package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/internal/ops/admin"
	"lockstep/internal/replica/apply"
)

func rebuildCommand() *cobra.Command {
	var addr string
	var o apply.RebuildOptions
	cmd := &cobra.Command{
		Use:   "rebuild TOPIC",
		Short: "Replace a topic's bad replica on one node's broker",
		Long: `Replace a topic's bad replica on the broker of the node at --admin.

If a broker's replica of a topic is bad, the node quarantines the topic and does not serve
it. A rebuild deletes the replica and copies the topic from the other nodes' brokers. Before
that, a majority of the other nodes must have scrubbed their own replicas;
replicas that are outdated or empty are not counted, and need only one other. With
recovery.rebuild: auto the node starts the rebuild by itself.

If status says that the brokers differ in the last values of keys, and that the nodes cannot
tell which is right, this command decides against the broker of the node at --admin.

Records that only this broker has are first saved in the node's data_dir, however many they
are: see lockstep saved. With --discard they are lost.

With --force one complete replica elsewhere is enough, and topics from before lockstep are
replaced too.`,
		Example: `  lockstep rebuild orders --admin kafka-2.example:7501`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return askOne(cmd, addr, func(ctx context.Context, client *admin.Client) error {
				if err := client.Rebuild(ctx, addr, args[0], o); err != nil {
					return fmt.Errorf("%w (lockstep status names what is quarantined, and on which node)", err)
				}
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "accepted: topic %s is rebuilt as soon as the other nodes' replicas are scrubbed; lockstep status --wait 1h shows the progress\n", args[0])
				return err
			})
		},
	}
	connectToOne(cmd, &addr, "the node whose broker has the bad replica")
	cmd.Flags().BoolVar(&o.Force, "force", false, "accept one complete replica elsewhere, and also replace topics from before lockstep")
	cmd.Flags().BoolVar(&o.Discard, "discard", false, "delete the records that only this broker has, without saving them")
	needsToken(cmd)
	return cmd
}

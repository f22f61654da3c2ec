package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
)

func transferCommand() *cobra.Command {
	var f adminFlags
	var group uint32
	var to int32
	cmd := &cobra.Command{
		Use:   "transfer --group GROUP [--to NODE]",
		Short: "Transfer a Raft group's leadership to another node",
		Long: `Transfer a Raft group's leadership to another node. After raft.leader_rebalance_delay, a
healthy cluster returns it to the preferred leader. To keep leadership off a node, use
lockstep drain.

Raft group 0 holds the catalog. Its leader coordinates all consumer groups and transactions.`,
		Example: `  lockstep transfer --group 1 --to 3`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("group") {
				if !cmd.Flags().Changed("to") {
					return errors.New("--group is not set: lockstep status --verbose lists the Raft groups")
				}
				printWarnings(cmd, []string{"--group is not set, so Raft group 0 moves, and every coordinator with it"})
			}
			return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				if err := client.Transfer(ctx, addr, group, to); err != nil {
					return err
				}
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "leadership of Raft group %d was transferred\n", group)
				return err
			})
		},
	}
	f.add(cmd)
	cmd.Flags().Uint32Var(&group, "group", 0, "the Raft group")
	cmd.Flags().Int32Var(&to, "to", 0, "the new leader; default: the healthy follower whose broker is most up to date")
	return cmd
}

package main

import (
	"github.com/spf13/cobra"

	"lockstep/internal/adopt"
)

func backupCommand() *cobra.Command {
	var f adminFlags
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Prepare the brokers for a backup of their directories, while the cluster keeps serving",
		Long: `Prepare the brokers for a backup of their directories, while the cluster keeps serving.

The brokers have the records. This command adds what only lockstep stores: the committed
offsets of all consumer groups, and the retention of the topics. Clients may keep running.
Within ten minutes, stop one node and its broker, copy the broker's directories, and start
both again. One broker has every record, unless lockstep rebalance has placed Raft groups
on a subset of the nodes.

The command copies no file itself, and no node leaves the cluster.`,
		Example: `  lockstep backup`,
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return handBack(cmd, &f, adopt.LeaveOrder{Backup: true}) },
	}
	f.add(cmd)
	needsToken(cmd)
	return cmd
}

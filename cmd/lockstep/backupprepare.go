package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/internal/adopt"
)

// backupCommand without a subcommand runs backup prepare, for compatibility.
func backupCommand() *cobra.Command {
	cmd := prepareCommand()
	cmd.Use = "backup"
	cmd.Short = "Turn the continuous backup on, check it, and read it"
	cmd.Long = `Turn the continuous backup on, check it, and read it. To restore topics from the backup into a
cluster, use lockstep restore.`
	prepare := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		// The notice goes to standard error, because scripts read the output.
		defer fmt.Fprintln(cmd.ErrOrStderr(), "nothing was stored: this command only prepares the brokers for a copy of their files, as lockstep backup prepare does; lockstep backup now takes a point of the continuous backup")
		return prepare(cmd, args)
	}
	cmd.Example = `  sudo lockstep backup enable /var/backups/kafka
  lockstep backup now
  lockstep backup list --topic orders`
	cmd.AddCommand(backupEnableCommand(), backupCheckCommand(), backupNowCommand(), backupListCommand(), backupVerifyCommand(),
		backupExportCommand(), prepareCommand())
	return cmd
}

func prepareCommand() *cobra.Command {
	var f adminFlags
	cmd := &cobra.Command{
		Use:   "prepare",
		Short: "Prepare the brokers for a backup of their directories, while the cluster keeps serving",
		Long: `Prepare the brokers for a backup of their directories, while the cluster keeps serving.

The brokers already have the records. This command writes to them what only Lockstep stores: the
committed offsets of all consumer groups, and the retention settings of the topics. Clients may
keep running. Within ten minutes, stop one node and its broker, copy the broker's directories, and
start both again. Every broker has all records, unless lockstep rebalance has placed Raft groups
on a subset of the nodes.

The command itself copies no files, and no node leaves the cluster. To take a restore point of the
continuous backup instead, without stopping anything, use lockstep backup now.`,
		Example: `  lockstep backup prepare`,
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return handBack(cmd, &f, adopt.LeaveRequest{Backup: true}) },
	}
	f.add(cmd)
	return cmd
}

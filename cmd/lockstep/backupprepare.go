package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/adopt"
	"lockstep/internal/ops/display"
)

// Unlike the other groups of commands, backup fails without a subcommand. Up to 1.5.0 it then ran backup prepare, and a script that
// still calls it must not go on to copy a broker that was not prepared.
var errBackupWithoutCommand = errors.New("nothing was done: to prepare the brokers for a copy of their files, run lockstep backup prepare; " +
	"to take a restore point, run lockstep backup now")

var errIncompletePrepare = errors.New("some brokers are missing committed offsets or settings: see above, then run the " +
	"command again; it does not change correct offsets")

func backupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Turn the continuous backup on, check it, and read it",
		Long: `Turn the continuous backup on, check it, and read it. To restore topics from the backup into a
cluster, use lockstep restore.`,
		Example: `  sudo lockstep backup enable /var/backups/kafka
  lockstep backup now
  lockstep backup list --topic orders`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return errors.Join(cmd.Help(), errBackupWithoutCommand) },
	}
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
		RunE:    func(cmd *cobra.Command, _ []string) error { return prepareBrokers(cmd, &f) },
	}
	f.add(cmd)
	return cmd
}

// prepareBrokers makes the nodes write the committed offsets and the retention settings to their brokers.
func prepareBrokers(cmd *cobra.Command, f *adminFlags) error {
	return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
		warnings := incompleteBrokers(ctx, client, addr)
		reports, err := client.Leave(ctx, addr, adopt.LeaveRequest{Backup: true})
		if err != nil {
			return err
		}

		defer printWarnings(cmd, warnings)
		if err := printResult(cmd.OutOrStdout(), f.output, reports, display.PreparedBrokers); err != nil {
			return err
		}
		for _, r := range reports {
			if r.Error != "" || len(r.Occupied)+len(r.Unsupported) > 0 {
				return errIncompletePrepare
			}
		}
		return nil
	})
}

// incompleteBrokers warns of the brokers that lack records. The operator copies one broker, and any other will do,
// so this is no failure.
func incompleteBrokers(ctx context.Context, client *admin.Client, addr string) (warnings []string) {
	members, _, err := client.Members(ctx, addr)
	if err != nil {
		return []string{fmt.Sprintf("it is not known whether every broker has all records, so see lockstep status: %v", err)}
	}

	for _, m := range members {
		if m.Incomplete > 0 && !m.Witness {
			warnings = append(warnings, fmt.Sprintf("the broker of node %d has %d incomplete replicas: use another broker, or run lockstep status --wait 1h and then this command again", m.ID, m.Incomplete))
		}
	}
	return warnings
}

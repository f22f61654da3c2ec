package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/backupsetup"
	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/sys/shell"
)

// enableWait is how long the restarted node may take until it reports a backup.
const enableWait = 5 * time.Minute

func backupEnableCommand() *cobra.Command {
	var o backupsetup.Options
	cmd := &cobra.Command{
		Use:   "enable [STORE]",
		Short: "Turn the backup on for this machine's node, and wait for the first restore point",
		Long: `Turn the backup on for this machine's node, and wait for the first restore point. The store is a
directory or s3://BUCKET/PREFIX.

The command makes the key, creates the directory or tests the bucket, and adapts the node's
configuration and systemd unit. If the unit could not use the result, it changes no setting.
Otherwise it restarts the node, which pauses the clients of a cluster of one for a few seconds.

In a larger cluster, run it on one machine after the other, and pass the first one's key with
--key-file. You can repeat the command, also without a store, to repair or change a backup. It
never removes a key.`,
		Example: `  sudo lockstep backup enable /var/backups/kafka
  sudo lockstep backup enable s3://acme/kafka --credentials-file aws-credentials --set backup.s3.region=eu-west-1
  sudo lockstep backup enable --set 'backup.exclude=logs-*,metrics'`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				o.To = storeName(args[0])
			}
			ctx, cancel := interruptible()
			defer cancel()
			return failed(enableBackup(ctx, cmd, o))
		},
	}
	configFlag(cmd, ownFileUsage)
	cmd.Flags().StringVar(&o.KeyFile, "key-file", "", "install this key, such as another node's or a lost machine's, instead of making one")
	cmd.Flags().StringVar(&o.CredentialsFile, "credentials-file", "", "install this file with the bucket's credentials, as in ~/.aws/credentials")
	cmd.Flags().StringArrayVar(&o.Settings, "set", nil, "also write a setting of the backup, such as backup.keep=72h; may be repeated")
	return cmd
}

func enableBackup(ctx context.Context, cmd *cobra.Command, o backupsetup.Options) (err error) {
	o.ConfigFile, _ = configFile(cmd)
	if o.Owner, err = unitOwner(ctx, o.ConfigFile); err != nil {
		return err
	}
	o.Check = checkReloadedUnit
	cfg, err := configs.Read(o.ConfigFile, nil, nil)
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	client, err := admin.OwnClient(cfg.Admin)
	if err != nil {
		return err
	}
	defer client.Close()

	before := anyStatus(ctx, client, []string{cfg.Admin.Listen})
	if before.err == nil && len(before.Nodes) > 1 && !before.Healthy {
		return fmt.Errorf("the node must restart, and the cluster is not healthy (%s): run lockstep status --wait 5m first", before.FirstProblem(true))
	}
	o.OthersHaveKey = before.Backup != nil && cfg.Backup.To == ""
	backup, err := backupsetup.Prepare(ctx, o)
	if err != nil {
		return err
	}
	printWhatToKeep(cmd.OutOrStdout(), backup, &before.Cluster)

	// The running node may have other settings than its files, even if they have not changed now.
	fmt.Fprintln(cmd.ErrOrStderr(), "restarting the node")
	if err := nodeunit.Restart(ctx); err != nil {
		return fmt.Errorf("%w: %w", errNoNode, err)
	}
	return awaitFirstPoint(ctx, cmd, client, cfg.Admin.Listen)
}

// unitOwner returns the user of the unit that runs the node of a configuration file.
func unitOwner(ctx context.Context, file string) (owner backupsetup.Owner, _ error) {
	unit := nodeunit.Find(ctx)
	switch {
	case unit == nil || file == "" || unit.ConfigFile() != file:
		return owner, errors.New("no systemd unit runs this machine's node: for a container, or a node that you start yourself, " +
			"see docs/operating/backup.md#without-systemd")
	case os.Geteuid() != 0:
		return owner, errors.New("the command changes the node's files and its unit: run it with sudo")
	}

	account, err := user.Lookup(unit.User())
	if err != nil {
		return owner, fmt.Errorf("find the user of the unit lockstep: %w", err)
	}
	owner.UID, _ = strconv.Atoi(account.Uid) // both are numbers on Linux
	owner.GID, _ = strconv.Atoi(account.Gid)
	return owner, nil
}

func checkReloadedUnit(ctx context.Context, needs []nodeunit.Need) ([]string, error) {
	if err := nodeunit.Reload(ctx); err != nil {
		return nil, err
	}
	unit := nodeunit.Find(ctx)
	if unit == nil {
		return nil, errors.New("systemd cannot load the unit lockstep: see systemctl status lockstep")
	}
	return unit.Check(ctx, needs)
}

// printWhatToKeep comes before the wait, which the operator may interrupt.
func printWhatToKeep(w io.Writer, b configs.Backup, st *status.Cluster) {
	fmt.Fprintf(w, "the backup goes to %s\n", shell.Quote(b.To))
	if b.KeyFile != configs.NoKey {
		fmt.Fprintf(w, "keep a copy of %s on another machine, and not in the store: without it, nothing can be restored\n", shell.Quote(b.KeyFile))
	}

	hasOtherBroker := slices.ContainsFunc(st.Nodes, func(n status.Node) bool { return n.ID != st.NodeID && !n.Witness })
	if isDirectory := !strings.HasPrefix(b.To, configs.S3Scheme); isDirectory {
		fmt.Fprintln(w, "the directory survives the loss of this machine only if it is a network share")
	}
	if hasOtherBroker {
		fmt.Fprintln(w, "if the other machines reach this store, copy the key and any credentials to each that has no backup yet, and run the")
		fmt.Fprintln(w, "same command there with --key-file backup.key; otherwise the backup pauses while this machine is down")
	}
	fmt.Fprintln(w, "to be told when the backup stops, let cron run: lockstep backup check")
}

func awaitFirstPoint(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string) error {
	seen, left := awaitStatus(ctx, client, []string{addr}, enableWait, func(s *seenStatus) string {
		switch {
		case s.err != nil:
			return s.err.Error()
		case s.Backup == nil || s.Backup.Uploader == 0:
			return "no node uploads the backup"
		}
		return s.FirstProblem(true)
	})
	if left != "" {
		return errors.Join(seen.err, fmt.Errorf("the backup is turned on, but has no restore point yet: %s; run lockstep status, and then lockstep backup now", left))
	}

	taken, err := takePoint(ctx, cmd, client, addr, false)
	if err != nil {
		return fmt.Errorf("the backup is turned on, but has no restore point yet: %w", err)
	}
	awaitKnownPoint(ctx, client, []string{addr})
	return printTaken(cmd.OutOrStdout(), taken)
}

package main

import (
	"errors"

	"github.com/spf13/cobra"
)

var errLeaveWithoutMode = errors.New("nothing was changed: to end the cluster and keep this machine's broker, add --keep-this-broker; " +
	"to prepare the brokers for a copy of their files while the cluster continues, run lockstep backup prepare")

const leaveHelp = `With --keep-this-broker, end the cluster for good, and let this machine's broker serve the clients.
Run the command as root, while all nodes are up. It checks the cluster and asks. It then lists the
clients, and waits until you have stopped them, also with --yes: a client that keeps running may
skip or repeat records. It closes every node, aborts the open transactions, and gives the broker the
last records, the committed offsets and the topics' configs. The nodes then stop, and never start
again. Last, the command takes Lockstep's lines out of the broker's file, and restarts the broker on
the clients' port. After a crash or a reboot, the same command continues.

If this machine's node cannot start, or the majority of the nodes is lost, stop the applications and
add --force. The command then needs neither the node nor its data_dir. The broker goes on with its
records, and with the offsets and configs that the node had kept on it, which are normally at most
10 s behind. The command says what may be missing, and refuses if it finds a node that still serves.

If systemd does not run the broker, add --nodes-only. Then stop the broker yourself, run the command
as root with --log-dir, and give the broker its listeners. With --log-dir, the command contacts no
node. It removes the fillers from the broker's files: placeholder batches for gaps in the offsets,
which the nodes hide from consumers. It also makes the broker's user the owner of the files that
the node created. See docs/operating/leave.md.`

func leaveCommand() *cobra.Command {
	var f adminFlags
	var keep keepFlags
	var dirs []string
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Return to a single broker",
		Long:  leaveHelp,
		Example: `  sudo lockstep leave --keep-this-broker
  sudo lockstep leave --keep-this-broker --force
  lockstep leave --keep-this-broker --nodes-only
  lockstep leave --log-dir /var/lib/kafka`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if keep.keep {
				return keep.run(cmd, &f)
			}
			if err := keep.checkUnused(cmd); err != nil {
				return err
			}
			if len(dirs) == 0 {
				return errLeaveWithoutMode
			}
			return leaveLogDirs(cmd, dirs, f.output)
		},
	}
	f.add(cmd)
	// Scripts for 1.5.0 may pass this flag beside --keep-this-broker. Without that, they get errLeaveWithoutMode.
	cmd.Flags().Bool("end-transactions", false, "has no effect, because --keep-this-broker always aborts the open transactions")
	cmd.Flags().Lookup("end-transactions").Hidden = true
	cmd.Flags().StringSliceVar(&dirs, "log-dir", nil, "log.dirs of a stopped Apache Kafka broker: remove its fillers, and make the "+
		"broker's user the owner of the node's files")
	keep.add(cmd)
	return cmd
}

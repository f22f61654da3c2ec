package main

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"lockstep/internal/ops/container"
	"lockstep/internal/ops/setup"
	"lockstep/internal/ops/whereis"
)

const installHelp = `Copy a node's folder to /etc/lockstep, and make its secrets readable only by root and the node.
The command does not start or restart anything, and you can repeat it. It replaces the package's
empty configuration. The configuration of an installed node keeps your edits, and only gains the
nodes of lockstep init add. If any other file exists with different content, nothing is changed.

With --kafka, the command also prepares a new broker: its configuration file, its user, its
formatted storage and the systemd unit lockstep-kafka. The node is allowed to create files in the
new broker's log directory (recovery.write_segments). An existing broker on the machine is not
touched, so this is also the first step of lockstep exchange.

To upgrade or downgrade a broker that was installed this way, pass --kafka with another directory
and no FOLDER. Only the systemd unit changes. See docs/operating/reboot.md for the steps.

With --broker-config, the command instead adds the required settings to an existing broker's file,
and keeps a copy whose name ends with .before-lockstep. If the broker's storage is empty, it is
formatted. For the broker that you migrate, use lockstep migrate instead, which changes the file
only at the restart. A file that gets a password is made readable only by the broker's user.

With --join, the node never bootstraps a new cluster (raft.join). Pass it when you replace a
machine or a data_dir. See docs/operating/lost-machine.md for the steps.

For a node in a container, the command builds the image from this binary. Without FOLDER and
--kafka, it only builds the image for the installed node, which is the first step of an upgrade.`

func initInstallCommand() *cobra.Command {
	o := setup.InstallOptions{Program: ownProgram, Engine: container.Docker}
	var group string
	var anyMachine bool
	cmd := &cobra.Command{
		Use:   "install [FOLDER]",
		Short: "Install a node's folder on its machine",
		Long:  installHelp,
		Example: `  sudo lockstep init install node-2 --kafka /opt/kafka_2.13-4.3.1
  sudo lockstep init install node-2 --broker-config /etc/kafka/server.properties
  sudo lockstep init install --kafka /opt/kafka_2.13-4.4.0`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 && o.NewBroker.Kafka != "" {
				return upgradeKafka(cmd, o)
			}
			if len(args) == 0 {
				return installProgram(cmd, o)
			}
			o.Folder = args[0]
			if o.NewBroker.Kafka == "" && (cmd.Flags().Changed("unit") || cmd.Flags().Changed("log-dir")) {
				return errors.New("--unit and --log-dir need --kafka")
			}
			if os.Geteuid() != 0 { // only root can switch users
				o.NewBroker.User = ""
			}
			if !anyMachine {
				o.Machine = whereis.This()
			}
			if err := checkUnitsExist(cmd, o.Folder); err != nil {
				return failed(err)
			}
			var err error
			if o.Group, err = secretsGroup(cmd, o.Folder, group); err != nil {
				return err
			}
			return printSteps(cmd.OutOrStdout())(setup.Install(o))
		},
	}
	cmd.Flags().StringVar(&o.BrokerFile, "broker-config", "", "the server.properties of this machine's broker, to add the settings to")
	newBrokerFlags(cmd, &o.NewBroker)
	giveUpFlag(cmd, &o.GiveUp)
	configFlag(cmd, "without FOLDER: "+ownFileUsage)
	cmd.Flags().StringVar(&group, "group", "lockstep", "the Unix group of the node")
	cmd.Flags().BoolVar(&o.Join, "join", false, "the node replaces a lost node, and never bootstraps a new cluster")
	cmd.Flags().BoolVar(&o.Force, "force", false, "replace files that differ, and keep copies of them")
	cmd.Flags().BoolVar(&o.Certificates, "certificates", false, "only replace the certificates, after lockstep init renew")
	cmd.Flags().BoolVar(&anyMachine, "any-machine", false, "install even if the node's name does not resolve to this machine, as behind NAT")
	cmd.MarkFlagsMutuallyExclusive("certificates", "force")
	cmd.MarkFlagsMutuallyExclusive("certificates", "join")
	cmd.MarkFlagsMutuallyExclusive("certificates", "kafka")
	cmd.MarkFlagsMutuallyExclusive("certificates", "broker-config")
	return cmd
}

// secretsGroup returns the id of the group that may read a node's secrets, or -1 for none.
func secretsGroup(cmd *cobra.Command, folder, name string) (int, error) {
	named := cmd.Flags().Changed("group")
	switch g, err := user.LookupGroup(name); {
	case setup.IsForCompose(folder) && !named:
		if os.Geteuid() != 0 {
			return 0, failed(errors.New("the node's container reads the secrets as another user, and only root can allow that: use sudo"))
		}
		return container.NodeGroup, nil
	case err != nil && named:
		return 0, fmt.Errorf("--group: %w", err)
	case err != nil:
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: there is no group lockstep, so only you can read the secrets; the package makes that group")
	case os.Geteuid() == 0 || named:
		id, err := strconv.Atoi(g.Gid)
		if err != nil {
			return 0, fmt.Errorf("--group: %w", err)
		}
		return id, nil
	}
	return -1, nil
}

func upgradeKafka(cmd *cobra.Command, o setup.InstallOptions) error {
	if slices.ContainsFunc([]string{"broker-config", "force", "join", "group", "log-dir", "user"}, cmd.Flags().Changed) {
		return errors.New("without a folder, --kafka only changes the Kafka of the installed broker, and takes no flag but --unit and --config: name the node's folder to prepare a new one")
	}

	config, _ := configFile(cmd)
	return printSteps(cmd.OutOrStdout())(setup.UpgradeKafka(config, o))
}

func installProgram(cmd *cobra.Command, o setup.InstallOptions) error {
	config, _ := configFile(cmd)
	if config == "" || slices.ContainsFunc([]string{"kafka", "broker-config", "certificates", "force", "join", "group", "unit", "log-dir", "user"}, cmd.Flags().Changed) {
		return errors.New("name the node's folder, such as lockstep-cluster/node-1")
	}
	if os.Geteuid() != 0 {
		return failed(errors.New("only root can replace the containers' program: use sudo"))
	}

	o.Group = container.NodeGroup
	return printSteps(cmd.OutOrStdout())(setup.InstallProgram(config, o))
}

func newBrokerFlags(cmd *cobra.Command, b *setup.NewBroker) {
	cmd.Flags().StringVar(&b.Kafka, "kafka", "", "the directory of an unpacked Apache Kafka, from which to install or upgrade the broker")
	cmd.Flags().StringVar(&b.Unit, "unit", setup.DefaultUnit, "the name of the new broker's systemd unit, configuration file "+
		"and directories")
	cmd.Flags().StringVar(&b.LogDir, "log-dir", "", "a new or empty log directory for the new broker; default: /var/lib/UNIT")
	cmd.Flags().StringVar(&b.User, "user", "kafka", "the Unix user of the new broker, created if needed")
	cmd.MarkFlagsMutuallyExclusive("broker-config", "unit")
	cmd.MarkFlagsMutuallyExclusive("broker-config", "log-dir")
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/ops/migrate"
	"lockstep/internal/ops/setup"
	"lockstep/internal/ops/whereis"
)

const migrateHelp = `Put the first node in front of a Kafka broker that systemd runs. Run the command as root on the
broker's machine, after lockstep init. FOLDER is the folder of node 1, by default
` + setup.FirstFolder + `.

The command first checks the machine and the broker, and reads the records ahead. Clients are not
affected by that. It says how long they will pause, and asks for confirmation. Then it installs the
node, cuts the clients off, adds Lockstep's lines to the broker's file, and restarts the broker
together with the node. It returns when a Kafka client is served at the broker's old port.

If the command fails or is interrupted before the node has received a write, the broker gets its
own file back, and serves as before. After a crash or a reboot, either the broker or the node
serves the clients, and the same command continues.

The broker's unit gets two drop-ins. One adds Lockstep's lines again at each start, if another tool
has written the file. The other orders the node before every service that is ordered after the
broker. On a machine whose node has a cluster already, the command needs no FOLDER, adds what is
missing of these drop-ins and lines, and restarts nothing.

If you have added a protection to the broker's file since the migration, pass --apply-protections.
The command then gives the node the matching settings, restarts the node, and starts the broker.

For a broker in a container, lockstep init writes the script move.sh instead. To return to a single
broker, use lockstep leave --keep-this-broker.`

func migrateCommand() *cobra.Command {
	var o migrate.Options
	var yes, anyMachine bool
	install := setup.InstallOptions{Folder: setup.FirstFolder}
	cmd := &cobra.Command{
		Use:     "migrate [FOLDER]",
		Short:   "Put the first node in front of a broker that systemd runs",
		Long:    migrateHelp,
		Example: "  sudo lockstep migrate\n  sudo lockstep migrate --dry-run --command-config client.properties",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.Timeout <= 0 {
				return fmt.Errorf("--timeout %s: must be positive", o.Timeout)
			}
			if err := openFirstNode(cmd, args, anyMachine, install, &o); err != nil {
				return failed(err)
			}

			ctx, cancel := untilHangUp()
			defer cancel()
			o.GiveUp = install.GiveUp
			o.Console = console(ctx, cmd, yes)
			o.Show = func(found []doctor.Finding) error { return showObstacles(cmd.OutOrStdout(), o.Config, found) }
			return failed(migrate.Migrate(ctx, o))
		},
	}
	yesFlag(cmd, &yes)
	giveUpFlag(cmd, &install.GiveUp)
	brokerFlags(cmd, &o.Broker, &o.Running)
	configFlag(cmd, "without FOLDER: "+ownFileUsage)
	cmd.Flags().StringVar(&o.Running.Addr, "broker", "", "the HOST:PORT at which the broker serves its clients; default: the node's port on this machine")
	cmd.Flags().StringSliceVar(&o.Closing, "close-listeners", nil, "names of the broker's listeners that the node does not take over, and that may end")
	cmd.Flags().BoolVar(&o.ApplyProtections, "apply-protections", false, "let the node enforce the protections that the broker's file has gained, and restart the node")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only run the checks, and say what would be done")
	cmd.Flags().DurationVar(&o.Timeout, "timeout", 10*time.Minute, "how long the broker and the node may take to start, before the migration is rolled back")
	cmd.Flags().BoolVar(&anyMachine, "any-machine", false, "migrate even if the node's name does not resolve to this machine, as behind NAT")
	return cmd
}

func brokerFlags(cmd *cobra.Command, b *migrate.Broker, running *doctor.RunningBroker) {
	cmd.Flags().StringVar(&b.Unit, "unit", "", "the broker's systemd unit; default: the one that runs it")
	cmd.Flags().StringVar(&b.File, "broker-config", "", "the broker's server.properties; default: the one on its command line")
	cmd.Flags().StringVar(&running.CommandConfig, "command-config", "", "a super user's client properties for TLS and SASL, as for Kafka's tools")
}

// openFirstNode uses the installed node if the default folder is gone, because the operator is told to move it off the machine. It also
// does so if that folder has nothing to migrate on a machine whose node is in service, as after lockstep init --new.
func openFirstNode(cmd *cobra.Command, args []string, anyMachine bool, install setup.InstallOptions, o *migrate.Options) error {
	if len(args) > 0 {
		install.Folder = args[0]
		return openFolder(cmd, anyMachine, install, o)
	}

	why := fmt.Errorf("there is no folder %s here: run lockstep init first, or name the folder of node 1", install.Folder)
	if _, err := os.Stat(install.Folder); !errors.Is(err, os.ErrNotExist) {
		if why = openFolder(cmd, anyMachine, install, o); why == nil || !isInService(cmd) {
			return why
		}
	}

	effective, err := loadEffective(cmd, nil)
	if err != nil || effective.File == "" {
		return why
	}
	o.Node = nil
	o.Config = effective.Config
	o.ConfigFile = effective.File
	return needRoot(o.ConfigFile)
}

// isInService reports whether this machine's node stands in front of a broker, and no migration is under way.
func isInService(cmd *cobra.Command) bool {
	file, _ := configFile(cmd)
	return file != "" && !migrate.IsUnfinished(file) && setup.StandsBeforeBroker(file)
}

func openFolder(cmd *cobra.Command, anyMachine bool, install setup.InstallOptions, o *migrate.Options) (err error) {
	if !anyMachine {
		install.Machine = whereis.This()
	}
	if install.Group, err = secretsGroup(cmd, install.Folder, "lockstep"); err != nil {
		return err
	}
	if o.Node, err = setup.OpenFirstNode(install); err != nil {
		return errors.Join(needRoot(installedConfig), err)
	}
	o.Config = o.Node.Config()
	o.ConfigFile = o.Node.ConfigFile()
	return needRoot(o.ConfigFile)
}

// needRoot makes an exception for a node of init --root.
func needRoot(configFile string) error {
	if os.Geteuid() != 0 && configFile == installedConfig {
		return errors.New("only root can change the broker and its unit: use sudo")
	}
	return nil
}

// untilHangUp is interruptible for a command that must clean up even if its terminal or its pipe is gone.
func untilHangUp() (context.Context, context.CancelFunc) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup has asked for the command to continue
		signals = append(signals, syscall.SIGHUP)
	}
	return signal.NotifyContext(context.Background(), signals...)
}

func console(ctx context.Context, cmd *cobra.Command, yes bool) migrate.Console {
	confirm := func(question string) bool { return yes || confirmed(ctx, cmd, question) }
	return migrate.Console{Out: cmd.OutOrStdout(), Progress: cmd.ErrOrStderr(), Confirm: confirm}
}

func showObstacles(w io.Writer, cfg configs.Config, found []doctor.Finding) error {
	err := showFindings(w, outputTable, cfg, found, doctor.Print)
	if errors.Is(err, errFindings) {
		return errors.New("the checks have found errors: follow the lines that begin with next, then run the command again")
	}
	return err
}

package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/internal/adopt/leaving"
	"lockstep/internal/ops/migrate"
)

// keepFlags are those of lockstep leave --keep-this-broker.
type keepFlags struct {
	migrate.LeaveOptions
	keep, yes bool
}

func (k *keepFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&k.keep, "keep-this-broker", false, "end the cluster for good, and let this machine's broker serve the clients")
	cmd.Flags().BoolVar(&k.NodesOnly, "nodes-only", false, "with --keep-this-broker: do not change or restart the broker, as in a container")
	cmd.Flags().BoolVar(&k.DisconnectClients, "disconnect-clients", false, "with --keep-this-broker: do not wait until the clients have stopped, "+
		"although they may then skip or repeat records")
	cmd.Flags().BoolVar(&k.Force, "force", false, "with --keep-this-broker: do without this machine's node and its data_dir, and keep what the broker has")
	cmd.MarkFlagsMutuallyExclusive("force", "disconnect-clients")
	brokerFlags(cmd, &k.Broker, &k.Running)
	yesFlag(cmd, &k.yes)
	for _, other := range []string{"log-dir", "output"} {
		cmd.MarkFlagsMutuallyExclusive("keep-this-broker", other)
	}
	for _, other := range []string{"unit", "broker-config", "command-config"} {
		cmd.MarkFlagsMutuallyExclusive("nodes-only", other)
	}
}

// checkUnused rejects the flags that would have no effect.
func (k *keepFlags) checkUnused(cmd *cobra.Command) error {
	for _, name := range []string{"nodes-only", "force", "disconnect-clients", "unit", "broker-config", "command-config", "yes"} {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf("--%s needs --keep-this-broker", name)
		}
	}
	return nil
}

func (k *keepFlags) run(cmd *cobra.Command, f *adminFlags) error {
	if err := f.check(); err != nil {
		return err
	}
	effective, err := loadToCheck(cmd, nil)
	if err != nil {
		return err
	}
	o := k.LeaveOptions
	o.Config = effective.Config
	o.ConfigFile = effective.File
	if !o.NodesOnly {
		if o.ConfigFile == "" {
			return errors.New("the node has no configuration file, so systemd does not seem to run it: pass --nodes-only")
		}
		if err := needRoot(o.ConfigFile); err != nil {
			return failed(err)
		}
	}

	if o.Client, err = adminClient(cmd); err != nil {
		return failed(err)
	}
	defer o.Client.Close()
	ctx, cancel := untilHangUp()
	defer cancel()

	o.Addr = f.addrs[0]
	o.Console = console(ctx, cmd, k.yes)
	o.PrepareLogDirs = func(ctx context.Context, dirs []string, removeFillers bool) error {
		return prepareLogDirs(ctx, cmd, dirs, removeFillers, outputTable)
	}
	return failed(migrate.Leave(ctx, o))
}

// afterLeaving replaces the advice to start a node that has left its cluster. It returns "" in any other case.
func afterLeaving(cmd *cobra.Command, failure error) string {
	if !errors.Is(failure, errNoNode) {
		return ""
	}
	effective, err := loadEffective(cmd, nil)
	if err != nil || effective.File == "" {
		return ""
	}
	machine := leaving.Machine{DataDir: effective.Config.DataDir, ConfigFile: effective.File}
	if state, err := machine.Read(); err != nil || state.Stage != leaving.Left {
		return ""
	}
	return "this machine's node has left its cluster, and does not start again; see docs/operating/leave.md"
}

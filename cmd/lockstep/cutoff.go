package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/setup"
)

const cutOffHelp = `Run the command that stops or restarts a broker for the migration, while the broker's clients are
cut off.

During shutdown, Kafka 4.3 and later may acknowledge a transaction's commit without writing its
markers, and the migration could then lose the transaction. To prevent this, cut-off drops all
packets to the broker's ports, waits two seconds, and runs COMMAND. It removes its firewall rules
when the broker has closed those ports, or when COMMAND fails or is interrupted. If cut-off itself
is killed, the rules expire within 20 seconds.

It needs root and nft, and also nsenter if the broker runs in a container. Without them, it prints
a warning and runs COMMAND anyway. Run lockstep doctor --cut-off first, which fails if stopping
the broker would be unsafe.`

func cutOffCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "cut-off COMMAND...",
		Short:   "Block a broker's clients while it is stopped for the migration",
		Long:    cutOffHelp,
		Example: "  sudo lockstep cut-off systemctl restart kafka",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			effective, err := loadToCheck(cmd, nil)
			if err != nil {
				return err
			}
			ctx, cancel := stopSignals()
			defer cancel()

			stop := func() error { return runAttached(ctx, cmd, args) }
			b, err := findToCutOff(ctx, effective)
			if errors.Is(err, cutoff.ErrNotNeeded) {
				cmd.PrintErrf("The clients need not be cut off: %v.\n", err)
				return failed(stop())
			}
			if err != nil {
				cmd.PrintErrf("warning: the broker's clients are not cut off: %v\n", err)
				return failed(stop())
			}
			defer b.Close()

			cmd.PrintErrln("The broker's clients are cut off until it has stopped.")
			return failed(b.Stop(ctx, stop))
		},
	}
	configFlag(cmd, ownFileUsage)
	cmd.Flags().SetInterspersed(false) // the flags after COMMAND are its own
	return cmd
}

// findToCutOff returns the broker whose ports the node will take, or why its clients cannot be cut off.
func findToCutOff(ctx context.Context, effective configs.Effective) (*cutoff.Broker, error) {
	pid, err := setup.ContainerProcess(ctx, container.Docker, effective.Config, effective.File)
	if err != nil {
		return nil, err
	}
	return cutoff.Find(ctx, effective.Config.Listeners, pid)
}

// tryCutOff returns why lockstep cut-off would not work, or nil.
func tryCutOff(ctx context.Context, effective configs.Effective) error {
	b, err := findToCutOff(ctx, effective)
	if err == nil {
		b.Close()
	}
	return err
}

func runAttached(ctx context.Context, cmd *cobra.Command, args []string) error {
	child := exec.CommandContext(ctx, args[0], args[1:]...)
	child.Stdin = cmd.InOrStdin()
	child.Stdout = cmd.OutOrStdout()
	child.Stderr = cmd.ErrOrStderr()
	if err := child.Run(); err != nil {
		return fmt.Errorf("run %s: %w; check whether the broker still runs", args[0], err)
	}
	return nil
}

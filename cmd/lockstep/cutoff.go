package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/setup"
)

const cutOffHelp = `Run the command that stops or restarts a broker for the move, while its clients are cut off.

Kafka 4.3 and later may acknowledge a commit during their shutdown without writing its markers,
and the move could then lose that transaction. So this command drops the packets to the broker's
ports, waits two seconds, and runs COMMAND. It lets the clients in again when the broker has
closed those ports, and also if COMMAND fails or is interrupted. If this command is killed, its
firewall rules expire within 20 seconds.

It needs root and nft, and for a broker in a container also nsenter. Without them it warns, and
runs COMMAND all the same. Run lockstep doctor --cut-off first, which fails if that is not safe.`

func cutOffCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "cut-off COMMAND...",
		Short:   "Stop a broker for the move while its clients are cut off",
		Long:    cutOffHelp,
		Example: "  sudo lockstep cut-off systemctl restart kafka",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			effective, err := loadToCheck(cmd, nil)
			if err != nil {
				return err
			}
			ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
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
	child.Stdin, child.Stdout, child.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	if err := child.Run(); err != nil {
		return fmt.Errorf("run %s: %w; check whether the broker still runs", args[0], err)
	}
	return nil
}

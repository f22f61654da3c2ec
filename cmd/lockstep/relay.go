package main

import (
	"context"
	"fmt"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"lockstep/internal/ops/relay"
)

func relayCommand() *cobra.Command {
	var addrs []string
	var node, broker string
	cmd := &cobra.Command{
		Use:    "relay --listen ADDRESS --to HOST -- COMMAND...",
		Short:  "Start a broker in its container, and pass its old ports to its node",
		Hidden: true, // only the Compose files from lockstep init use it
		Args:   cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, words []string) error {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			go func() {
				if r, err := relay.Listen(ctx, addrs, node, broker); err == nil {
					r.Serve(ctx)
				} else if ctx.Err() == nil {
					// The broker may still listen on that port, and clients would then bypass the node.
					fmt.Fprintf(cmd.ErrOrStderr(), "lockstep: %v: the broker is stopped; take that port out of its settings\n", err)
					_ = syscall.Kill(os.Getpid(), syscall.SIGTERM) // cannot fail for this process
				}
			}()
			code, err := relay.Run(words)
			if code != 0 {
				os.Exit(code) //nolint:gocritic // the engine's restart policy reads it, and nothing is left to close
			}
			return failed(err)
		},
	}
	cmd.Flags().StringArrayVar(&addrs, "listen", nil, "an old address of the broker, [HOST]:PORT (may be repeated)")
	cmd.Flags().StringVar(&node, "to", "", "the host of the node, which has the same ports")
	cmd.Flags().StringVar(&broker, "beside", "", "the broker's new HOST:PORT, which is waited for, and stays free")
	return cmd
}

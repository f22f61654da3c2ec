package main

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"lockstep/internal/ops/relay"
)

func relayCommand() *cobra.Command {
	var addrs []string
	var node, broker string
	cmd := &cobra.Command{
		Use:    "relay --listen ADDRESS --to HOST -- COMMAND...",
		Short:  "Start a broker in its container, and pass its old ports to its node",
		Hidden: true, // the Compose files of init name it
		Args:   cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, words []string) error {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			r, err := relay.Listen(ctx, addrs, node, broker)
			if err != nil {
				return failed(err)
			}
			go r.Serve(ctx)
			code, err := relay.Run(words)
			if code != 0 {
				os.Exit(code) //nolint:gocritic // the engine's restart policy reads it, and nothing is left to close
			}
			return failed(err)
		},
	}
	cmd.Flags().StringArrayVar(&addrs, "listen", nil, "an old address of the broker, [HOST]:PORT (may be repeated)")
	cmd.Flags().StringVar(&node, "to", "", "the host of the node, which has the same ports")
	cmd.Flags().StringVar(&broker, "beside", "", "the broker's new HOST:PORT, which stays free")
	return cmd
}

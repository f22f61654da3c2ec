package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"

	"lockstep/internal/ops/relay"
)

func relayCommand() *cobra.Command {
	var addrs []string
	var node, broker string
	var listPort int
	cmd := &cobra.Command{
		Use:    "relay --listen ADDRESS --to HOST -- COMMAND...",
		Short:  "Start a broker in its container, and forward its old ports to its node",
		Hidden: true, // only the Compose files from lockstep init use it
		Args:   cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, words []string) error {
			return runBeside(words, func(ctx context.Context) {
				r, err := relay.Listen(ctx, addrs, node, broker)
				if err != nil && ctx.Err() == nil {
					// The broker may still listen on that port, and clients would then bypass the node.
					fmt.Fprintf(cmd.ErrOrStderr(), "lockstep: %v: the broker is stopped; take that port out of its settings\n", err)
					_ = syscall.Kill(os.Getpid(), syscall.SIGTERM) // cannot fail for this process
				}
				if err != nil {
					return
				}
				go r.Serve(ctx)

				host, _, _ := net.SplitHostPort(broker) // it was dialled
				err = relay.ListPorts(ctx, net.JoinHostPort(host, strconv.Itoa(listPort)))
				if errors.Is(err, syscall.EADDRINUSE) { // a container of docker compose run does not have that address
					fmt.Fprintf(cmd.ErrOrStderr(), "lockstep: %v: the node cannot pass on this container's other ports; free that port\n", err)
				}
			})
		},
	}
	cmd.Flags().StringArrayVar(&addrs, "listen", nil, "a former address of the broker, [HOST]:PORT (may be repeated)")
	cmd.Flags().StringVar(&node, "to", "", "the node's host, which listens on the same ports")
	cmd.Flags().StringVar(&broker, "beside", "", "the broker's new HOST:PORT, which the relay waits for and leaves free")
	cmd.Flags().IntVar(&listPort, "list-port", relay.ListPort, "address at which the node asks for the list of this container's other ports")
	return cmd
}

func mirrorCommand() *cobra.Command {
	var m relay.Mirror
	cmd := &cobra.Command{
		Use:    "mirror --list HOST:PORT --except PORTS -- COMMAND...",
		Short:  "Start a node in its container, and forward other ports to its broker's container",
		Hidden: true, // only the Compose files from lockstep init use it
		Args:   cobra.MinimumNArgs(1),
		RunE:   func(_ *cobra.Command, words []string) error { return runBeside(words, m.Run) },
	}
	cmd.Flags().StringVar(&m.List, "list", "", "where the broker's relay lists its container's ports")
	cmd.Flags().IntSliceVar(&m.Except, "except", nil, "the node's own ports")
	return cmd
}

// runBeside runs a container's command, and work for as long as that runs. It exits with the command's code.
func runBeside(words []string, work func(context.Context)) error {
	ctx, cancel := context.WithCancel(context.Background())
	go work(ctx)

	code, err := relay.Run(words)
	cancel()
	if code != 0 {
		os.Exit(code) // the engine's restart policy reads it
	}
	return failed(err)
}

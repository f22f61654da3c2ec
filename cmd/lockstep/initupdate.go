package main

import (
	"net"

	"github.com/spf13/cobra"

	"lockstep/internal/ops/container"
	"lockstep/internal/ops/setup"
)

const ownProgram = "/proc/self/exe"

func initUpdateCommand() *cobra.Command {
	o := setup.UpdateOptions{Program: ownProgram, Engine: container.Docker}
	cmd := &cobra.Command{
		Use:   "update",
		Short: "Write the override of a moved Compose project again",
		Long: `Write the override of a moved Compose project again, from the project's current files and the
broker's image. Run it after each change to them, where and as whom you run docker compose. It
starts and restarts nothing, and can be repeated.

It also restores an override that was deleted, and its entry in .env.

It reads the files with which the project was started. COMPOSE_FILE names others.`,
		Example: `  lockstep init update`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := interruptible()
			defer cancel()

			o.Config, _ = configFile(cmd)
			return printSteps(cmd.OutOrStdout())(setup.Update(ctx, o))
		},
	}
	cmd.Flags().StringVar(&o.Service, "service", "", "the broker's service, if it has been renamed")
	configFlag(cmd, ownFileUsage)
	return cmd
}

func initTryCommand() *cobra.Command {
	var names, files []string
	var node, unused bool
	cmd := &cobra.Command{
		Use:    "try",
		Short:  "Try in a container what its node or broker will need",
		Hidden: true, // only move.sh uses it
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !node && !unused {
				return failed(setup.TryFiles(files...))
			}

			cfg, err := loadConfig(cmd, nil)
			if err != nil {
				return err
			}
			if unused {
				return failed(setup.TryUnused(cfg))
			}
			return failed(setup.TryNode(cfg, names, net.LookupHost))
		},
	}
	cmd.Flags().StringArrayVar(&files, "read", nil, "a file that must be readable (may be repeated)")
	cmd.Flags().BoolVar(&node, "node", false, "try the node's files, data_dir and ports")
	cmd.Flags().StringArrayVar(&names, "resolve", nil, "with --node: the name of a machine (may be repeated)")
	cmd.Flags().BoolVar(&unused, "unused", false, "succeed only if the node has never been in a cluster")
	configFlag(cmd, ownFileUsage)
	return cmd
}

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
		Short: "Regenerate the override file of a migrated Compose project",
		Long: `Regenerate the override file of a migrated Compose project from the project's current files and
the broker's image. Run the command after each change to those files or the image, in the
directory and as the user that you use for docker compose. It does not start or restart anything,
and you can repeat it.

It also restores a deleted override file and its entry in .env.

It reads the Compose files with which the project was started. To use other files, set
COMPOSE_FILE.`,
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
		Short:  "Check that a container provides what its node or broker needs",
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
	cmd.Flags().BoolVar(&node, "node", false, "check the node's files, data_dir and ports")
	cmd.Flags().StringArrayVar(&names, "resolve", nil, "with --node: the name of a machine (may be repeated)")
	cmd.Flags().BoolVar(&unused, "unused", false, "succeed only if the node has never been in a cluster")
	configFlag(cmd, ownFileUsage)
	return cmd
}

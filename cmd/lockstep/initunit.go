package main

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/ops/setup"
)

func initUnitCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "unit NAME",
		Short:  "Print one of Lockstep's systemd units",
		Hidden: true, // the commands that migrate and init install print use it
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := nodeunit.Text(args[0])
			if err != nil {
				return err
			}
			_, err = cmd.OutOrStdout().Write(text)
			return failed(err)
		},
	}
}

// checkUnitsExist is for the first installation on a machine without the package. It fails only if the node's group is missing too,
// because the unit could not read the secrets that are installed without it.
func checkUnitsExist(cmd *cobra.Command, folder string) error {
	cfg, err := configs.Load(filepath.Join(folder, filepath.Base(installedConfig)), nil, nil)
	isForEtc := err == nil && strings.HasPrefix(cfg.Raft.TLS.CAFile, filepath.Dir(installedConfig)+"/") // setup.Install reports the error
	if _, err := os.Stat(installedConfig); err == nil || !isForEtc || setup.IsForCompose(folder) {
		return nil
	}

	advice := nodeunit.InstallAdvice(cmd.Context(), cfg)
	if advice == "" {
		return nil
	}
	if _, err := user.LookupGroup("lockstep"); err != nil && !cmd.Flags().Changed("group") {
		return fmt.Errorf("nothing is changed, because %s\nThen run this command again. If you start the node in another way, pass its --group, for example --group root", advice)
	}
	cmd.PrintErrln("warning:", advice)
	return nil
}

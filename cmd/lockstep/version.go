package main

import (
	"encoding/json"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"
)

// version is the one place that names the release. Packages and the image read it through deploy/package/version,
// and make docs copies it into the chart. make VERSION=... overrides it by the linker.
var version = "1.6.0"

func versionCommand() *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: `  lockstep version -o json`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if output == outputJSON {
				return failed(json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]string{"version": version, "go": runtime.Version()}))
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "lockstep %s (%s)\n", version, runtime.Version())
			return failed(err)
		},
	}
	outputFlag(cmd, &output)
	return cmd
}

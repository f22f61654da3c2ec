//go:build failpoints

package main

import (
	"encoding/json"

	"github.com/spf13/cobra"

	"lockstep/internal/sys/failpoint"
)

// testCommands returns the command that lists the failpoints of this build for a test.
func testCommands() []*cobra.Command {
	return []*cobra.Command{{Use: "failpoints", Args: cobra.NoArgs, Hidden: true, RunE: func(cmd *cobra.Command, _ []string) error {
		return failed(json.NewEncoder(cmd.OutOrStdout()).Encode(failpoint.List()))
	}}}
}

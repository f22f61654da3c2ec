//go:build failpoints

package main

import (
	"encoding/json"

	"github.com/spf13/cobra"

	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/mutant"
)

// testCommands return the failpoints and mutants of this build to a test.
func testCommands() []*cobra.Command {
	list := func(name string, what any) *cobra.Command {
		return &cobra.Command{Use: name, Args: cobra.NoArgs, Hidden: true, RunE: func(cmd *cobra.Command, _ []string) error {
			return failed(json.NewEncoder(cmd.OutOrStdout()).Encode(what))
		}}
	}
	return []*cobra.Command{list("failpoints", failpoint.List()), list("mutants", mutant.List())}
}

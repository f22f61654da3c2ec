package main

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"
)

// Values of --output.
const (
	outputTable = "table"
	outputJSON  = "json"
)

// outputFlag adds --output, and checks its value before the command runs.
func outputFlag(cmd *cobra.Command, output *string) {
	cmd.Flags().StringVarP(output, "output", "o", outputTable, "table or json")
	cmd.PersistentPreRunE = func(*cobra.Command, []string) error { // acceptTopicArgument sets PreRunE
		if *output != outputTable && *output != outputJSON {
			return fmt.Errorf("-o %q: must be table or json", *output)
		}
		return nil
	}
}

// printResult writes a command's result as JSON, or with table for people.
func printResult[T any](w io.Writer, output string, result T, table func(io.Writer, T) error) error {
	if output == outputJSON {
		return json.NewEncoder(w).Encode(result)
	}
	return table(w, result)
}

// printWarnings writes to standard error, so that scripts can parse the output.
func printWarnings(cmd *cobra.Command, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
	}
}

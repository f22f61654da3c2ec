package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"lockstep/internal/ops/fillers"
	"lockstep/internal/sys/progress"
)

// emptyFillers is lockstep leave --log-dir: it removes the records of fillers from a stopped broker's files.
func emptyFillers(cmd *cobra.Command, dirs []string, output string) error {
	if err := checkOutput(output); err != nil {
		return err
	}
	ctx, cancel := interruptible()
	defer cancel()
	var results []fillers.Result
	for _, dir := range dirs {
		bar := progress.Start(cmd.ErrOrStderr(), "leave")
		r, err := fillers.Empty(ctx, dir, func(done, total int) { bar.Set(int64(done), int64(total), "segments of "+dir) })
		bar.Done()
		if err != nil {
			return failed(err)
		}
		results = append(results, r)
	}
	return printResult(cmd.OutOrStdout(), output, results, func(w io.Writer, results []fillers.Result) error {
		for _, r := range results {
			fmt.Fprintf(w, "%s: emptied %d fillers in %d segments; the broker may be started\n", r.Dir, r.Fillers, r.Segments)
		}
		return nil
	})
}

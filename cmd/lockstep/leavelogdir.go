package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/internal/ops/fillers"
	"lockstep/internal/segment/loaded"
	"lockstep/internal/sys/progress"
)

// leftDir is what lockstep leave has done in one log directory.
type leftDir struct {
	fillers.Result
	HandedOver int `json:"handed_over"` // folders that the node had made
}

// leaveLogDirs is lockstep leave --log-dir: it removes the fillers from a stopped broker's files, and gives the
// broker those that its node has made.
func leaveLogDirs(cmd *cobra.Command, dirs []string, output string) error {
	ctx, cancel := interruptible()
	defer cancel()
	return failed(prepareLogDirs(ctx, cmd, dirs, true, output))
}

func prepareLogDirs(ctx context.Context, cmd *cobra.Command, dirs []string, removeFillers bool, output string) (err error) {
	var results []leftDir
	for _, dir := range dirs {
		left := leftDir{Dir: dir}
		if removeFillers {
			bar := progress.Start(cmd.ErrOrStderr(), "leave")
			left.Result, err = fillers.Remove(ctx, dir, func(done, total int) { bar.Set(int64(done), int64(total), "segments of "+dir) })
			bar.Done()
			if err != nil {
				return err
			}
		}

		if left.HandedOver, err = handOver(cmd, dir); err != nil {
			return err
		}
		if removeFillers || left.HandedOver > 0 {
			results = append(results, left)
		}
	}
	return printResult(cmd.OutOrStdout(), output, results, printLeftDirs)
}

// handOver needs root. Without it, a broker that can still write the folders may start.
func handOver(cmd *cobra.Command, dir string) (int, error) {
	folders, err := loaded.HandOver(dir)
	if !errors.Is(err, fs.ErrPermission) {
		return folders, err
	}

	r := loaded.Examine(dir)
	switch {
	case len(r.DeniedFolders) > 0:
		return folders, fmt.Errorf("the broker may not write %s, and would not start: as root, run %s", r.Names(), r.Command())
	case r.Folders == 0:
		return folders, err
	}

	printWarnings(cmd, []string{fmt.Sprintf("%d folders still belong to the node's user, so a chmod or a plain copy would stop the broker: as root, run %s", r.Folders, r.Command())})
	return folders, nil
}

func printLeftDirs(w io.Writer, results []leftDir) error {
	for _, r := range results {
		if r.HandedOver > 0 {
			fmt.Fprintf(w, "%s: gave the broker's user %d folders that the node had made\n", r.Dir, r.HandedOver)
		}
		if r.Fillers > 0 {
			fmt.Fprintf(w, "%s: removed %d fillers (Lockstep's placeholder batches for gaps in the offsets) from %d segments\n",
				r.Dir, r.Fillers, r.Segments)
		}
		fmt.Fprintf(w, "%s: the log is ready for use without Lockstep; the broker may be started\n", r.Dir)
		if len(r.EndEmpty) > 0 {
			fmt.Fprintf(w, "%s: these partitions end in an empty batch, after which kafka-go reads the log again; write a record to each before it reads them: %s\n",
				r.Dir, strings.Join(r.EndEmpty, ", "))
		}
	}
	return nil
}

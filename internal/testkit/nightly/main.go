// Command nightly is make nightly and make release-check. It runs the steps of table.go that have
// waited longest, or those of release.go, until its budget is spent. It remembers with which sources each last
// passed, and which seeds have failed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"
)

func main() {
	// A step has a session of its own, so a signal of the terminal reaches it only through here.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	steps, err := table(os.DirFS("."))
	if err == nil && slices.Contains(os.Args, "-release") {
		steps, err = forRelease(steps)
	}
	if err == nil {
		err = command(ctx, os.Args[1:], ".", steps, os.Stdout)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "nightly:", err)
		os.Exit(1)
	}
}

// command runs steps in the checkout at root, as the arguments say.
func command(ctx context.Context, args []string, root string, steps []step, out io.Writer) error {
	r := &runner{root: root, steps: steps, out: out, limit: stepLimit, grace: 15 * time.Second, now: time.Now}
	r.buildPrevious = buildPreviousRelease
	flags := flag.NewFlagSet("nightly", flag.ContinueOnError)
	flags.SetOutput(out)
	flags.DurationVar(&r.budget, "budget", time.Hour, "how long to run; 0s only prints the record")
	flags.BoolVar(&r.release, "release", false, "run only the steps without a valid pass, and fail until all have one")
	flags.StringVar(&r.dir, "record", ".cache/nightly", "the directory of the record and of the steps' output")
	flags.StringVar(&r.seed, "seed", "", "the seed of the steps, after the seeds that have failed; a new one if empty")
	only := flags.String("steps", "", "a regular expression on the names of the steps to run")
	err := flags.Parse(args)
	if err != nil {
		return err
	}
	if r.only, err = regexp.Compile(*only); err != nil {
		return fmt.Errorf("STEPS is no regular expression: %w", err)
	}
	if r.budget < 0 {
		return errors.New("BUDGET is negative: give a time such as 60m")
	}
	if n, err := strconv.ParseUint(r.seed, 10, 63); r.seed != "" && (err != nil || n == 0) {
		return fmt.Errorf("SEED is %q: give a positive number", r.seed)
	}
	return r.run(ctx)
}

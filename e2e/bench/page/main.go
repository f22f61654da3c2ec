// Page prints the tables of a run of make bench from its samples. Those of a whole run it
// writes into the manual, with the chart.
//
//	page SAMPLES_DIRECTORY DOCS_DIRECTORY
package main

import (
	"errors"
	"fmt"
	"os"

	"lockstep/e2e/bench/report"
)

func main() {
	if err := draw(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func draw(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: page SAMPLES_DIRECTORY DOCS_DIRECTORY")
	}
	run, err := report.Read(args[0])
	if err != nil {
		return err
	}
	if !run.Whole {
		_, err := os.Stdout.WriteString(run.Text() + "\nThe run is partial or failed, so the manual stays as it is.\n")
		return err
	}
	_, err = os.Stdout.WriteString(run.Text())
	return errors.Join(err, run.Publish(args[1]))
}

// Verdict judges the samples of make soak again, and prints the table of slopes.
//
//	verdict SAMPLES_FILE
package main

import (
	"errors"
	"fmt"
	"os"

	"lockstep/e2e/soak/growth"
)

func main() {
	if err := judge(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func judge(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: verdict SAMPLES_FILE")
	}
	return growth.Report(os.Stdout, args[0])
}

// Command testrun runs the "go test -json" of its arguments, and shows the progress. By itself go test is silent while it compiles,
// holds every result back until the packages before it have ended, and does not mention skipped tests.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// silence is the longest time without a line.
const silence = 15 * time.Second

func main() {
	timeout := flag.Duration("timeout", 10*time.Minute, "that of go test; a package that takes over a quarter of it is named")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: testrun [-timeout 10m] go test -json PACKAGES")
		os.Exit(2)
	}

	if err := run(newReport(os.Stdout, *timeout), flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL: go test:", err)
		os.Exit(1)
	}
}

// run returns the command's error, so the verdict never depends on how its output was read.
func run(r *report, command []string) error {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	follow(r, events)
	return cmd.Wait()
}

func follow(r *report, events io.Reader) {
	lines := make(chan []byte)
	go readLines(events, lines)

	for {
		select {
		case line, open := <-lines:
			if !open {
				r.summarize()
				return
			}
			r.read(line)
		case <-time.After(time.Until(r.shown.Add(silence))):
			r.showRunning()
		}
	}
}

func readLines(from io.Reader, to chan<- []byte) {
	defer close(to)

	for r := bufio.NewReader(from); ; {
		line, err := r.ReadBytes('\n')
		to <- line
		if err != nil {
			return
		}
	}
}

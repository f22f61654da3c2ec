package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
)

// errDemoRuns is returned when a demo already runs in the data directory.
var errDemoRuns = errors.New("a demo runs there already")

// checkAlone returns errDemoRuns if a demo runs in the data directory.
func (c *Config) checkAlone(ctx context.Context) error {
	_, nodes, err := findDemo(ctx, c.Dir)
	switch {
	case errors.Is(err, errNoDemo):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("%w: %s, Kafka on %s; use that one, stop it with Ctrl-C, or name another --data-dir and other ports",
		errDemoRuns, c.Dir, nodes[0].Kafka)
}

// awaitPorts returns when the ports are free. It waits only for the processes of a killed demo
// in the same directory, which end by themselves.
func (c *Config) awaitPorts(ctx context.Context, own demoPorts, out io.Writer) error {
	err := c.checkPorts(own)
	if !errors.Is(err, errPortTaken) {
		return err
	}
	if _, gone := os.Stat(filepath.Join(c.Dir, controlFile)); gone != nil {
		return err
	}
	fmt.Fprintf(out, "the demo in %s was killed: waiting until its processes have ended\n", c.Dir)
	timeout := time.After(nodeStopTimeout)
	tick := time.Tick(demoAskEvery)
	for errors.Is(err, errPortTaken) {
		select {
		case <-tick:
			err = c.checkPorts(own)
		case <-timeout:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return err
}

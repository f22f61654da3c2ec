package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/configs"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/sys/progress"
)

// exitWithin is how long the broker's process may outlive its unit. The stop command of an init script often only sends a signal.
const exitWithin = 5 * time.Minute

var errStillRuns = errors.New("make the unit's stop command end the broker")

// restart is how migrate, its rollback and leave restart the broker. It may be repeated after a kill at any point, because the record
// names the services before they stop.
type restart struct {
	Console
	record     *record
	configFile string
	node       configs.Config

	// aroundStop may be nil. It gets the function that stops the broker.
	aroundStop func(stop func() error) error
	// whileStopped may be repeated.
	whileStopped func(context.Context) error
	// first are the units that start before the broker.
	first []string
}

// do returns when systemd has been told to start the broker, and every service that has stopped with it.
func (r restart) do(ctx context.Context) error {
	if err := r.noteDependants(); err != nil {
		return err
	}
	cancel, err := startIfKilled(slices.Concat(r.first, []string{r.record.Unit}, r.record.Dependants))
	if err != nil {
		return err
	}
	defer cancel()

	if err := r.run(ctx, step{"", r.stop}, step{"", r.whileStopped}); err != nil {
		return err
	}
	return r.start()
}

func (r restart) stop(ctx context.Context) error {
	if len(r.record.Dependants) > 0 {
		// They go first, so that they can finish their work before clients are cut off. One that refuses stops with the broker.
		_ = control("stop", r.record.Dependants...)
	}

	stop := func() error { return r.stopBroker(ctx) }
	if r.aroundStop == nil {
		return stop()
	}
	return r.aroundStop(stop)
}

// noteDependants keeps those that an earlier run has stopped.
func (r restart) noteDependants() error {
	running, err := runningDependants(r.record.Unit)
	if err != nil {
		return err
	}

	r.record.Dependants = slices.Compact(slices.Sorted(slices.Values(append(running, r.record.Dependants...))))
	return r.record.write(r.configFile)
}

func (r restart) stopBroker(ctx context.Context) error {
	// A broker that starts or stops has no port, and the command line of some brokers does not show their file.
	pids := cutoff.ProcessesWithFile(r.record.File)
	private, _ := privateListener(r.node) // an address that is not valid matches no process
	if pid, err := cutoff.Process(append([]configs.Listener{private}, r.node.Listeners...)); err == nil {
		pids = append(pids, pid)
	}
	if err := control("stop", r.record.Unit); err != nil {
		return err
	}

	bounded, cancel := context.WithTimeout(ctx, exitWithin)
	defer cancel()
	switch {
	case awaitExit(bounded, pids...):
		return nil
	case ctx.Err() != nil:
		return errInterrupted
	}
	return fmt.Errorf("the broker (process %d) still runs %s after %s has stopped: %w", pids[0], progress.Span(exitWithin), r.record.Unit, errStillRuns)
}

// start does nothing to the units that run.
func (r restart) start() error {
	if err := launch("start", append(slices.Clone(r.first), r.record.Unit)...); err != nil {
		return err
	}

	for _, unit := range r.record.Dependants {
		if err := launch("start", unit); err != nil {
			r.say("Take care: %s has stopped with the broker, and does not start again (%v).", unit, err)
		}
	}
	return nil
}

// privateListener is where the node reaches its broker.
func privateListener(node configs.Config) (configs.Listener, error) {
	l, err := configs.ParseListener("BROKER://" + node.Broker.BootstrapServer)
	if err != nil {
		return l, fmt.Errorf("broker.bootstrap_server: %w", err)
	}
	return l, nil
}

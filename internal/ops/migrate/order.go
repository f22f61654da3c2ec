package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"lockstep/internal/ops/setup"
	"lockstep/internal/sys/watch"
)

// nodeStopWithin is the TimeoutStopSec of the node's unit.
const nodeStopWithin = 45 * time.Second

// jobWaits is the state of a job that systemd has not begun.
const jobWaits = "waiting"

// order lets the node start before the broker, unless a unit demands the opposite.
func order(s setup.BrokerService) error {
	if err := s.RemoveOppositeOrder(); err != nil {
		return err
	}
	if err := reloadUnits(); err != nil {
		return err
	}

	units, err := showUnits(s.Unit)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(units, func(u unitState) bool { return slices.Contains(strings.Fields(u.before), nodeUnit) }) {
		return fmt.Errorf("the node must start before %[1]s, and a unit demands the opposite: systemctl cat %[2]s %[1]s shows an After= or "+
			"Before= that names the other unit; remove that name, and run the command again", s.Unit, nodeUnit)
	}

	if err := s.Order(); err != nil {
		return err
	}
	return reloadUnits()
}

// release gives the broker's unit back as it was before the migration.
func release(s setup.BrokerService) error {
	if err := s.Release(); err != nil {
		return err
	}
	return reloadUnits()
}

// StopNodeBefore is the stop command of setup.BrokerService.StopUnit. It does nothing unless systemd is about to stop the node, so a
// restart of the broker alone leaves the node running.
func StopNodeBefore(ctx context.Context, broker string) error {
	node, job, err := awaitNodesTurn(ctx, broker)
	pid := node.mainPID
	if err != nil || job == "" || pid == 0 {
		return err
	}

	// systemctl stop would wait for the broker, which waits for this command. A second signal would end a stopping node at once.
	if job == jobWaits && node.active != "deactivating" {
		if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
			return fmt.Errorf("stop the node (process %d): %w", pid, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, nodeStopWithin)
	defer cancel()
	if !awaitExit(ctx, pid) {
		return fmt.Errorf("the node (process %d) has not stopped, so the broker stops first", pid)
	}
	return nil
}

// awaitNodesTurn returns the node's unit, and the state of the job that stops it, if any.
func awaitNodesTurn(ctx context.Context, broker string) (node unitState, job string, err error) {
	for {
		units, err := showUnits(broker, nodeUnit)
		if err != nil || len(units) != 2 {
			return node, "", err
		}
		jobs, err := systemctl("list-jobs", "--no-legend", "--full")
		if err != nil {
			return node, "", err
		}

		stops := parseStops(jobs)
		if stops[nodeUnit] != jobWaits || !clientsRemain(units[0], units[1], stops) {
			return units[1], stops[nodeUnit], nil
		}
		if !watch.Pause(ctx, pollEvery) {
			return node, "", errInterrupted
		}
	}
}

// clientsRemain reports whether a unit that is ordered after the broker or the node has yet to stop. It must not count a unit that
// waits for this command: a broker, what starts before this broker, and a target, through which any of them may wait.
func clientsRemain(broker, node unitState, stops map[string]string) bool {
	stopUnitOf := func(unit string) string { return setup.BrokerService{Unit: unit}.StopUnit() }
	waitsForBroker := func(unit string) bool {
		return stops[stopUnitOf(unit)] != "" || slices.Contains(strings.Fields(broker.after), unit) || strings.HasSuffix(unit, ".target")
	}

	clients := append(strings.Fields(broker.before), slices.DeleteFunc(strings.Fields(node.before), waitsForBroker)...)
	return slices.ContainsFunc(clients, func(unit string) bool {
		return stops[unit] != "" && unit != broker.name && unit != stopUnitOf(broker.name)
	})
}

// parseStops returns the states of the jobs that stop a unit, by unit. A restart becomes a start when its unit has stopped.
func parseStops(jobs string) map[string]string {
	const (
		unit  = 1
		kind  = 2
		state = 3
	)

	stops := make(map[string]string)
	for line := range strings.Lines(jobs) {
		if job := strings.Fields(line); len(job) > state && slices.Contains([]string{"stop", "restart"}, job[kind]) {
			stops[job[unit]] = job[state]
		}
	}
	return stops
}

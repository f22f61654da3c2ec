//go:build e2e

package chaos

import (
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/e2e/harness"
)

const (
	year = 365 * 24 * time.Hour

	clockAhead, clockBehind = "clock-ahead", "clock-behind"
	// clockIsOff is what a node logs when it finds that.
	clockIsOff = "clock is off"
)

// clockJumps take turns, so that no two clocks in a row are wrong in the same way: what a node announced
// a moment ago would make a majority with the next one.
var clockJumps = []time.Duration{year, 3 * time.Hour, 20 * year, 26 * time.Hour}

// program returns the test build if the schedule sets a clock, else nil for the binary under test.
func (c *chaosConfig) program() *harness.Program {
	if slices.ContainsFunc(c.Steps, func(s step) bool { return s.Kind == clockAhead || s.Kind == clockBehind }) {
		return &harness.Sabotaged
	}
	return nil
}

// clocksAreRight keeps wrong clocks a minority.
func (x *chaos) clocksAreRight() bool {
	return !slices.ContainsFunc(x.active, func(r *running) bool { return r.Kind == clockAhead || r.Kind == clockBehind })
}

// jumpClock sets a node's wall clock hours or years ahead (1) or back (-1).
func (x *chaos) jumpClock(n *harness.Node, direction time.Duration) (undo func(), landed func() bool) {
	by := direction * clockJumps[(x.cfg.Seed+x.jumps)%uint64(len(clockJumps))]
	x.jumps++
	x.t.Logf("the clock of node %d jumps by %s", n.ID, by)
	before := len(n.LogLines(clockIsOff))
	n.SetClock(x.t, by)
	return func() { n.SetClock(x.t, 0) }, func() bool { return len(n.LogLines(clockIsOff)) > before }
}

// trustOwnClock: the leader's clock jumps a year ahead of records that are to stay for a day.
var trustOwnClock = mutantCase{name: "trust-own-clock", settings: func(*harness.Node) []string {
	return []string{"topics.retention_check_interval=100ms"}
}, prepare: func(m *mutantRun) {
	m.age(&agingTopic{name: "aging", first: keepFor(24 * time.Hour), last: keepAll})
}, run: func(m *mutantRun) {
	leader := m.leader()
	leader.SetClock(m.t, year)
	defer leader.SetClock(m.t, 0)
	ctx, cancel := context.WithTimeout(m.ctx, 3*time.Second)
	defer cancel()
	_ = harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error { // a correct product leaves the records
		start, err := harness.ListOffset(ctx, leader.Broker.Addr(), "aging", 0, -2)
		if start == 0 {
			return errors.New("the broker has all records")
		}
		return err
	})
}}

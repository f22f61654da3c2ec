//go:build e2e

package sick

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"lockstep/e2e/harness"
)

// A loss takes the leadership from a node, and judges the pause.
type loss func(tr *trial, limit time.Duration)

// kill ends a leader's node. Its broker runs on.
func kill(tr *trial, limit time.Duration) {
	tr.killed = tr.victim().Proc
	since := time.Now()
	check(tr.t, tr.killed.Kill9())
	tr.wantPause(since, limit)
}

func drain(tr *trial, limit time.Duration) {
	n := tr.victim()
	since := time.Now()
	_, err := n.CLI(tr.t.Context(), "drain", strconv.Itoa(n.ID))
	if err != nil {
		tr.t.Log(err)
	}
	tr.want(err == nil && !tr.leads(n), "drain took %.1f s", time.Since(since).Seconds())
	tr.wantPause(since, limit)

	tr.names.dead.Store(false)
	harness.WaitFor(tr.t, "undrain", patience, func(ctx context.Context) error {
		_, err := n.CLI(ctx, "undrain", strconv.Itoa(n.ID))
		return err
	})
}

// serveSlowly makes disks slow, and lets the cluster serve on them for a while.
func (tr *trial) serveSlowly(each time.Duration, nodes ...*harness.Node) (end func()) {
	tr.write(tr.name, loadOpts{})
	end = tr.slow(each, nodes...)
	harness.Pause(tr.t.Context(), 5*second)
	return end
}

func killOnSlowDisks(each, limit time.Duration) func(*trial) {
	return func(tr *trial) {
		defer tr.serveSlowly(each, tr.Nodes...)()
		kill(tr, limit)
	}
}

func killBesideSlowWitness(each, limit time.Duration) func(*trial) {
	return func(tr *trial) {
		defer tr.serveSlowly(each, tr.Node(3))()
		kill(tr, limit)
	}
}

func drainOnSlowDisks(tr *trial) {
	defer tr.serveSlowly(300*ms, tr.Nodes...)()
	drain(tr, 15*second)
}

func startOnSlowDisks(tr *trial) {
	tr.write(tr.name, loadOpts{})
	for _, n := range tr.Nodes {
		check(tr.t, n.Proc.Kill9())
	}

	defer tr.slow(300*ms, tr.Nodes...)()
	since := time.Now()
	for _, n := range tr.Nodes {
		n.StartProxy(tr.t)
	}
	tr.wantPause(since, 30*second)
}

func allDisksStall(tr *trial) {
	tr.write(tr.name, loadOpts{})
	tr.stall(30*second, tr.Nodes...)
	tr.wantPause(time.Now(), 2*second)
}

func leadersDiskStalls(tr *trial) {
	tr.write(tr.name, loadOpts{})
	n := tr.victim()
	since := time.Now()
	tr.stall(12*second, n)
	tr.wantPause(since, 3*second)
}

func leadersDiskIsSlow(tr *trial) {
	tr.write(tr.name, loadOpts{})
	n := tr.victim()
	since := time.Now()
	defer tr.slow(300*ms, n)()

	ctx, cancel := context.WithTimeout(tr.t.Context(), 30*second)
	defer cancel()
	err := harness.WaitUntil(ctx, 200*ms, func(context.Context) error {
		if status := tr.status(n); len(status.Leaders()) < len(status.Groups) || tr.leads(n) {
			return errors.New("no other node leads")
		}
		return nil
	})
	took := time.Since(since)
	tr.want(err == nil && took <= 15*second, "led for %.1f s (at most 15)", took.Seconds())

	node, disk := regexp.MustCompile(fmt.Sprintf(`\bnode %d\b`, n.ID)), regexp.MustCompile(`\bdisk\b`)
	err = harness.WaitUntil(ctx, 200*ms, func(context.Context) error {
		status := tr.status(n)
		for _, finding := range slices.Concat(status.Problems(), status.Warnings()) {
			if node.MatchString(finding) && disk.MatchString(finding) {
				tr.t.Log(finding)
				return nil
			}
		}
		return errors.New("no finding")
	})
	tr.want(err == nil, "status names the disk: %t", err == nil)
	tr.wantPause(since, 3*second)
}

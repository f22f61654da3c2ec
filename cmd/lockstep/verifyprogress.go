package main

import (
	"fmt"
	"time"

	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// exchangeProgress describes the copy or else the slowest scrub. what is empty if there is neither.
func exchangeProgress(st *status.Cluster) (percent float64, what string) {
	if n := st.AskedNode(); n.Recovery != nil && n.Recovery.Copy != nil {
		return n.Recovery.Copy.Percent, "the broker copies " + display.CopyProgress(n.Recovery.Copy)
	}

	var slowest *repair.VerifyProgress
	for _, n := range st.Nodes {
		if n.Recovery == nil {
			continue
		}
		if p := n.Recovery.Scrub.Awaited; p != nil && (slowest == nil || p.Seconds > slowest.Seconds) {
			slowest = p
			percent = p.Percent
			what = fmt.Sprintf("node %d scrubs its replicas: %s", n.ID, p)
		}
	}
	return percent, what
}

// waitDeadline says when an exchange stops repeating its request. Unless it is fixed, it counts from the last progress:
// otherwise a moment's obstacle would end the command after hours of verification.
type waitDeadline struct {
	wait    time.Duration
	fixed   bool
	from    watch.Value[time.Time]
	percent float64 // only note uses it
}

func newWaitDeadline(wait time.Duration, fixed bool) *waitDeadline {
	d := &waitDeadline{wait: wait, fixed: fixed}
	d.from.Set(time.Now())
	return d
}

func (d *waitDeadline) note(percent float64) {
	if percent > d.percent && !d.fixed {
		d.from.Set(time.Now())
	}
	d.percent = percent
}

func (d *waitDeadline) passed() bool { return time.Since(d.from.Get()) >= d.wait }

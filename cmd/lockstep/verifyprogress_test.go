package main

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
	"lockstep/internal/replica/repair"
)

func TestProgressOfVerification(t *testing.T) {
	node := func(id int32, seconds float64) status.Node {
		awaited := &repair.VerifyProgress{Partitions: 4, Percent: 25, BytesPerSecond: 32 << 20, Seconds: seconds}
		return status.Node{ID: id, Recovery: &announce.RecoveryReport{Scrub: repair.ScrubStatus{Awaited: awaited}}}
	}
	st := status.Cluster{NodeID: 1, Nodes: []status.Node{{ID: 1}, node(2, 90), node(3, 10)}}
	if _, got := exchangeProgress(&st); got != "node 2 scrubs its replicas: 25%, 4 partitions to go, 32.0MiB/s, about 90 s left" {
		t.Error(got)
	}

	if got := display.ScrubProgress(repair.ScrubStatus{Partitions: 9, Verified: 4, OldestPassSeconds: 7200}); got != "4/9 partitions, oldest pass 2 h ago" {
		t.Error(got)
	}
}

func TestExchangeWaitsFromItsLastProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, fixed := range []bool{false, true} {
			d := newWaitDeadline(time.Minute, fixed)
			for _, want := range []bool{fixed, true} { // the second report is no progress
				<-time.After(time.Hour)
				d.note(40)
				if d.passed() != want {
					t.Errorf("fixed %t: passed is not %t", fixed, want)
				}
			}
		}
	})
}

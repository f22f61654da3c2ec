package adopt_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/adopt"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

func TestLeaveReportsEveryBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		flushed := map[int32]standalone.Flushed{1: {Groups: 2, Offsets: 3}, 2: {Groups: 1, Offsets: 2, Occupied: []string{"busy"}}}
		failures := map[int32]error{3: broker.ErrUnsupported}
		r := clustertest.Running(t, func(c *clustertest.Config) {
			self := c.Self
			c.Auto.Flush = func(context.Context) (standalone.Flushed, error) { return flushed[self], failures[self] }
		})
		r.Create(r.Members[1], "t", 2)

		got := r.Members[1].Cluster.Leave(r.Ctx(), adopt.LeaveRequest{})
		if one := got[1]; one.Groups != 2 || one.Offsets != 3 || !one.IsComplete() {
			t.Errorf("node 1: %+v", one)
		}
		if two := got[2]; two.Groups != 1 || two.Offsets != 2 || !slices.Equal(two.Occupied, []string{"busy"}) {
			t.Errorf("node 2: %+v", two)
		}
		if three := got[3]; three.Error == "" {
			t.Errorf("node 3: %+v", three)
		}

		r.Stop(3)
		r.Sees(r.Members[1], "a node away", func(*clientview.Published) bool {
			announced := r.Members[1].Cluster.Announcements()
			return announced[3] == nil
		})
		if got := r.Members[1].Cluster.Leave(r.Ctx(), adopt.LeaveRequest{}); len(got) != 3 || got[3].Error == "" || got[1].Error != "" {
			t.Errorf("with node 3 away: %+v", got)
		}
	})
}

func TestLeaveTimesOutOnlyWithoutProgress(t *testing.T) {
	if testing.Short() {
		t.Skip("long: three nodes run for five simulated minutes")
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		perGroup := map[int32]time.Duration{1: 155 * time.Second, 2: 155 * time.Second, 3: time.Hour}
		r := clustertest.Running(t, func(c *clustertest.Config) {
			pause := perGroup[c.Self]
			c.Auto.Flush = func(ctx context.Context) (f standalone.Flushed, _ error) {
				for ; f.Groups < 2 && watch.Pause(ctx, pause); f.Groups++ {
					stall.Progress(ctx)
				}
				return f, context.Cause(ctx)
			}
		})
		r.Create(r.Members[1], "t", 1)

		got := r.Members[1].Cluster.Leave(t.Context(), adopt.LeaveRequest{})
		if got[1].Error != "" || got[2].Error != "" || got[2].Groups != 2 || !strings.Contains(got[3].Error, "no progress") {
			t.Errorf("%+v", got)
		}
	})
}

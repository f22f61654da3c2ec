package monitor_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
)

const year = 365 * 24 * time.Hour

// wrongClockOf runs three nodes, of which the test sets one's clock.
func wrongClockOf(t *testing.T, node int32) (*clustertest.Rig, *atomic.Int64) {
	off := new(atomic.Int64)
	return clustertest.Running(t, func(c *clustertest.Config) {
		if c.RebalanceDelay = 500 * time.Millisecond; c.Self == node {
			c.Machine.Clock = func() time.Time { return time.Now().Add(time.Duration(off.Load())).Round(0) }
		}
	}), off
}

// isNow says whether a time is the right one, and not that of a clock that is hours off.
func isNow(ms int64) bool { return time.Since(time.UnixMilli(ms)).Abs() < time.Hour }

// A node whose clock jumps neither deletes nor sets timestamps by it, hands over, and is named. It leads again when
// its clock is right.
func TestANodeWhoseClockIsOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, off := wrongClockOf(t, 2)
		one, two := r.Members[1], r.Members[2]
		for words, by := range map[string]time.Duration{"365 days ahead": year, "365 days behind": -year} {
			r.Sees(one, "node 2 leads its group", func(s *monitor.Published) bool { return s.Leaders[1] == 2 })
			off.Store(int64(by))
			if ms, known := two.Cluster.DeleteByMs(); known && ms > time.Now().UnixMilli() {
				t.Errorf("%s: it deletes by %s", words, time.UnixMilli(ms))
			}
			r.Until("it goes by the majority's time", func() bool {
				ms, _ := two.Cluster.DeleteByMs()
				return isNow(ms) && isNow(two.Cluster.NowMs())
			})
			r.Reports(one, "the clock, and other leaders", func(s status.Cluster) bool {
				offset := s.Nodes[1].ClockOffset
				return !s.Healthy && offset != nil && (time.Duration(*offset)*time.Second-by).Abs() < time.Hour &&
					slices.ContainsFunc(s.Problems, func(p string) bool { return strings.HasPrefix(p, "node 2: its clock is "+words) }) &&
					!slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Leader == 2 || g.Leader == 0 })
			})
			r.Until("a transfer to it is refused", func() bool {
				err := one.Cluster.Transfer(r.Ctx(), 0, 2)
				return err != nil && strings.Contains(err.Error(), words)
			})
			off.Store(0)
			r.Reports(one, "health", func(s status.Cluster) bool { return s.Healthy })
		}
	})
}

// Older builds announce no clock. They are asked for it, so one upgraded node is still outvoted.
func TestClocksOfOlderBuilds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewRig(t, func(c *clustertest.Config) {
			if c.Self == 2 {
				c.Machine.Clock = func() time.Time { return time.Now().Add(year).Round(0) }
			} else {
				c.UnknownLevels = fsm.FeatureLevel - fsm.MajorityLevel + 1
			}
		})
		r.Start(1, 2, 3)
		two := r.Members[2]
		r.Until("the time of the older nodes", func() bool {
			ms, known := two.Cluster.DeleteByMs()
			if ms > time.Now().UnixMilli() {
				t.Fatalf("it deletes by %s", time.UnixMilli(ms))
			}
			return known && isNow(ms)
		})
		r.Reports(two, "its own clock, and no other", func(s status.Cluster) bool {
			return len(s.Nodes) == 3 && s.Nodes[0].Alive && s.Nodes[0].ClockOffset == nil &&
				slices.ContainsFunc(s.Problems, func(p string) bool { return strings.HasPrefix(p, "node 2: its clock is 365 days ahead") })
		})
		r.Until("it rests, which older builds understand", func() bool { return r.Members[1].Cluster.Announcements()[2].Replica(1).BackingOff })
	})
}

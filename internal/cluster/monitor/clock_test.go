package monitor_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/clientview"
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
			r.Sees(one, "node 2 leads its group", func(s *clientview.Published) bool { return s.Leaders[1] == 2 })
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
					slices.ContainsFunc(s.Problems(), func(p string) bool { return strings.HasPrefix(p, "node 2: its clock is "+words) }) &&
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

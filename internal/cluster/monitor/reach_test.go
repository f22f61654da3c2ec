package monitor_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/testkit/clustertest"
)

// The other nodes report whether they reach this node's advertised addresses, and what time it
// is there. A node that is down delays nothing.
func TestReach(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const ahead = time.Minute
		r := clustertest.NewRig(t, func(c *clustertest.Config) {
			if c.Self == 3 {
				c.Machine.Clock = func() time.Time { return time.Now().Add(ahead) }
			}
		})
		const open, closed = "node-1:9092", "node-2:9092"
		ln, err := r.Net.Host(1).Listen(t.Context(), open)
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		go func() {
			for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
				_ = conn.Close()
			}
		}()
		r.Clients = map[int32]string{1: open, 2: closed}
		r.Start(1, 2, 3)
		for _, m := range r.Members {
			r.Sees(m, "three nodes", func(s *clientview.Published) bool { return s.View.CatalogReady && len(s.View.Nodes) == 3 })
		}
		got := r.Members[1].Cluster.Reach(r.Ctx())
		if len(got) != 2 {
			t.Fatalf("two others run, and %v answered", got)
		}
		for id, want := range map[int32]time.Duration{2: 0, 3: ahead} {
			v := got[id]
			if off := v.ClockOffset - want; v.Error != "" || off.Abs() > v.Uncertainty+time.Millisecond {
				t.Errorf("the clock of node %d is %s ahead within %s, want %s (%s)", id, v.ClockOffset, v.Uncertainty, want, v.Error)
			}
			for _, addr := range []string{r.Clients[1], r.Peers[1]} {
				if why, tried := v.DialErrors[addr]; !tried || why != "" {
					t.Errorf("node %d, which can reach %s: tried %t, %q", id, addr, tried, why)
				}
			}
		}
		for _, from := range []int32{1, 3} {
			if why := r.Members[2].Cluster.Reach(r.Ctx())[from].DialErrors[closed]; why == "" {
				t.Errorf("node %d reaches a port that nobody listens on", from)
			}
		}
		r.Stop(3)
		r.Sees(r.Members[1], "a node away", func(*clientview.Published) bool {
			announced := r.Members[1].Cluster.Announcements()
			return announced[3] == nil
		})
		begin := time.Now()
		if got := r.Members[1].Cluster.Reach(r.Ctx()); len(got) != 1 || got[2].Error != "" {
			t.Errorf("with node 3 away: %v", got)
		}
		if took := time.Since(begin); took > monitor.ReachTimeout {
			t.Errorf("it took %s", took)
		}
	})
}

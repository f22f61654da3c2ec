package raftnode

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

// ofRelease makes a node's handshake that of another release. Releases before 1.5.0 send no feature level.
func ofRelease(version string, featureLevel int) testHooks {
	return testHooks{hello: func(h *transport.Hello) {
		h.Version = version
		h.FeatureLevel = featureLevel
	}}
}

func TestPeerBeforeThePreviousReleaseIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(3)
		c.startHooked(3, ofRelease("1.4.0", 0))

		c.eventually("node 1 lists node 3 as rejected", func() (bool, string) {
			why := c.nodes[1].RejectedPeers()[3]
			return why.Kind == finding.OldRelease, why.Text
		})
		for _, call := range [][2]int32{{1, 3}, {3, 1}} {
			_, err := c.nodes[call[0]].Call(c.ctx(), call[1], transport.MethodJoin, []byte("{}"))
			if !isRefusal(err) || !strings.Contains(err.Error(), "upgrade every node to release 1.5.0 first, or stop all nodes") {
				t.Errorf("node %d calls node %d: %v", call[0], call[1], err)
			}
		}

		c.stop(3)
		c.startHooked(3, ofRelease("1.5.0", fsm.MinServingLevel))
		c.waitReady()
		c.eventually("node 1 admits the upgraded node", func() (bool, string) {
			why := c.nodes[1].RejectedPeers()[3]
			return why.Text == "", why.Text
		})
	})
}

// Two empty nodes are a majority, but the node that they reject may have the state of a cluster.
func TestNoClusterIsFoundedBesideAPeerBeforeThePreviousRelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.stop(1, 2, 3)
		for _, id := range []int32{1, 2} {
			if err := os.RemoveAll(c.dataDir(id)); err != nil {
				t.Fatal(err)
			}
		}

		c.startHooked(3, ofRelease("1.4.0", 0))
		c.start(1, 2)
		<-time.After(time.Minute)
		for _, id := range []int32{1, 2} {
			if n := c.nodes[id]; n.Member() || !strings.Contains(n.Problem().Text, `node 3 has version "1.4.0"`) {
				t.Errorf("node %d is a member: %t, and says %q", id, n.Member(), n.Problem().Text)
			}
		}
	})
}

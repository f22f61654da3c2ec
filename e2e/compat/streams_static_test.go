//go:build e2e

package compat

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

var newestStreamsJars = harness.JarsOf("streams", "compat/apps/streams/pom.xml", "kafka.version")

// TestStaticStreamsMembers stops one of two instances with group.instance.id, kills the coordinator, and starts the instance
// again. It has its tasks back without a rebalance, and every count is exact.
func TestStaticStreamsMembers(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Prepare: func(_ *testing.T, n *harness.Node) {
		n.Broker.Settings = append(n.Broker.Settings, "group.streams.max.session.timeout.ms=300000", "group.streams.session.timeout.ms=300000",
			"group.streams.min.heartbeat.interval.ms=1000", "group.streams.heartbeat.interval.ms=1000")
	}})
	s := newKilledStreams(t, c)
	s.newest = true
	s.repartition = "KSTREAM-AGGREGATE-STATE-STORE-0000000004-repartition"
	s.configs = func(i int) []string {
		return []string{"group.protocol=streams", fmt.Sprint("group.instance.id=instance", i), "transaction.timeout.ms=60000"}
	}
	s.must(shares.Configure(t.Context(), c.Node(1).KafkaAddr(), killedApp, "streams.num.standby.replicas", "1"))

	stopFeed := s.begin()
	before := s.staticAssignment()

	s.must(s.apps[1].stop(t.Context()))
	stopped := s.apps[1]
	s.apps[1] = s.apps[0] // until fails if an instance has ended
	t.Logf("killed %s, while %s is away", s.killCoordinator(0), stopped.name)

	s.start(1)
	if after := s.staticAssignment(); !slices.Equal(after, before) {
		t.Errorf("before the restart: %q\nafter it: %q", before, after)
	}

	s.goesOn()
	s.counted(stopFeed())
	c.WaitHealthy()
	c.Verify()
}

// staticAssignment waits until all instances run, and returns the epoch and the tasks of each.
func (s *killedStreams) staticAssignment() (members []string) {
	s.until(func(ctx context.Context) error {
		req := &kmsg.StreamsGroupDescribeRequest{Groups: []string{killedApp}}
		resp, err := harness.RawCall[*kmsg.StreamsGroupDescribeResponse](ctx, s.c.Node(s.coordinator()).KafkaAddr(), req)
		if err != nil {
			return err
		}

		g := resp.Groups[0]
		members = nil
		for _, m := range g.Members {
			if m.InstanceID != nil && m.MemberEpoch > 0 {
				members = append(members, fmt.Sprint(*m.InstanceID, " in epoch ", m.MemberEpoch, m.Assignment))
			}
		}
		if g.State != "Stable" || len(members) != len(s.apps) {
			return fmt.Errorf("the group is %s, with %+v", g.State, g.Members)
		}
		return nil
	})

	slices.Sort(members)
	return members
}

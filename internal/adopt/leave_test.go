package adopt_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/adopt"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// Leave commits the offsets of all consumer groups to every broker. It reports consumer groups
// with members, and brokers that fail.
func TestLeave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		brokers := map[int32]*clustertest.FakeGroupBroker{1: {}, 2: {}, 3: {}}
		r := clustertest.Running(t, func(c *clustertest.Config) { c.GroupBroker = brokers[c.Self] })
		id := r.Create(r.Members[1], "t", 2).ID
		at := func(partition int32, offset int64) consumers.OffsetToCommit {
			return consumers.OffsetToCommit{TP: fsm.TP{Topic: id, Partition: partition}, Offset: offset}
		}
		r.Commit("g", at(0, 5), at(1, 9))
		r.Commit("busy", at(0, 3))
		edit := func(id int32, f func(b *clustertest.FakeGroupBroker)) {
			brokers[id].Mu.Lock()
			defer brokers[id].Mu.Unlock()
			f(brokers[id])
		}
		edit(2, func(b *clustertest.FakeGroupBroker) { b.Occupied = []string{"busy"} })
		edit(3, func(b *clustertest.FakeGroupBroker) { b.Err = broker.ErrUnsupported })
		got := r.Members[1].Cluster.Leave(r.Ctx(), adopt.LeaveRequest{})
		if one := got[1]; one.Groups != 2 || one.Offsets != 3 || one.Error != "" || len(one.Occupied) != 0 {
			t.Errorf("node 1: %+v", one)
		}
		if two := got[2]; two.Groups != 1 || two.Offsets != 2 || !slices.Equal(two.Occupied, []string{"busy"}) {
			t.Errorf("node 2: %+v", two)
		}
		if three := got[3]; three.Error == "" {
			t.Errorf("node 3: %+v", three)
		}
		edit(2, func(b *clustertest.FakeGroupBroker) {
			if want := []broker.TopicOffset{{Topic: "t", Partition: 0, Offset: 5}, {Topic: "t", Partition: 1, Offset: 9}}; !slices.Equal(b.Told["g"], want) || b.Told["busy"] != nil {
				t.Errorf("the broker of node 2 was told %v", b.Told)
			}
		})
		r.Stop(3)
		r.Sees(r.Members[1], "a node away", func(*monitor.Published) bool {
			announced := r.Members[1].Cluster.Announcements()
			return announced[3] == nil
		})
		if got := r.Members[1].Cluster.Leave(r.Ctx(), adopt.LeaveRequest{}); len(got) != 3 || got[3].Error == "" || got[1].Error != "" {
			t.Errorf("with node 3 away: %+v", got)
		}
	})
}

// configBroker has configs of the groups app and other.
type configBroker struct {
	adopt.ShareBroker
	replaced chan string
}

func (configBroker) GroupConfigs(context.Context) (map[string]map[string]string, error) {
	return map[string]map[string]string{"app": {"streams.num.standby.replicas": "1"}, "other": {"a": "b"}}, nil
}

func (b configBroker) ReplaceGroupConfig(_ context.Context, group string, config map[string]string) error {
	b.replaced <- fmt.Sprint(group, config)
	return nil
}

func TestLeaveDeletesTheConfigsThatAStreamsGroupHasLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := configBroker{replaced: make(chan string, 6)}
		r := clustertest.Running(t, func(c *clustertest.Config) { c.GroupBroker, c.Auto.Shares = new(clustertest.FakeGroupBroker), b })
		r.LevelIs(r.Members[1], fsm.FeatureLevel)
		_, c := r.Coordinator()
		none, joined := []kmsg.TaskIDs{}, make(chan int16, 1)
		c.StreamsHeartbeat(&kmsg.StreamsGroupHeartbeatRequest{Group: "app", MemberID: "m", RebalanceTimeoutMillis: 1000, ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
			Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SourceTopics: []string{"t"}}}}},
			coordinator.Client{}, func(r *kmsg.StreamsGroupHeartbeatResponse, _ []kmsg.CreateTopicsRequestTopic) { joined <- r.ErrorCode })
		if code := <-joined; code != 0 {
			t.Fatal("the member is refused with code ", code)
		}
		r.Members[1].Cluster.Leave(r.Ctx(), adopt.LeaveRequest{Backup: true})
		if n := len(b.replaced); n != 3 || <-b.replaced != "appmap[]" {
			t.Errorf("three brokers were given %d configs, or not an empty one for app", n)
		}
	})
}

// slowCommits is a broker that takes a while for each consumer group.
type slowCommits struct {
	clustertest.FakeGroupBroker
	each time.Duration
}

func (b *slowCommits) CommitOffsets(ctx context.Context, _ string, _ []broker.TopicOffset) (int, error) {
	watch.Pause(ctx, b.each)
	return 0, context.Cause(ctx)
}

func TestLeaveTimesOutOnlyWithoutProgress(t *testing.T) {
	if testing.Short() {
		t.Skip("long: three nodes run for five simulated minutes")
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		each := map[int32]time.Duration{1: 155 * time.Second, 2: 155 * time.Second, 3: time.Hour}
		r := clustertest.Running(t, func(c *clustertest.Config) { c.GroupBroker = &slowCommits{each: each[c.Self]} })
		offset := consumers.OffsetToCommit{TP: fsm.TP{Topic: r.Create(r.Members[1], "t", 1).ID}}
		r.Commit("a", offset)
		r.Commit("b", offset)

		got := r.Members[1].Cluster.Leave(t.Context(), adopt.LeaveRequest{})
		if got[1].Error != "" || got[2].Error != "" || got[2].Groups != 2 || !strings.Contains(got[3].Error, "no progress") {
			t.Errorf("%+v", got)
		}
	})
}

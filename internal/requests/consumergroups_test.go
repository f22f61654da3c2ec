package requests_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/testkit/clustertest"
)

// Committed offsets can be read from every node at once, also after their coordinator is gone.
func TestCommitsOutliveTheirCoordinator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "orders", 1)
		for offset := range int64(5) {
			r.Commit("g", offsetOf(topic, offset))
			for _, m := range r.Members {
				if got, want := committedAt(r, m, "g"), fmt.Sprintf("[{orders 0 %d -1 m false}]", offset); got != want {
					t.Fatalf("node %d reads %s, want %s", m.ID, got, want)
				}
			}
		}
		first, _ := r.Coordinator()
		if names, err := first.Cluster.CommittedGroups(r.Ctx()); err != nil || !slices.Equal(names, []string{"g"}) {
			t.Errorf("groups: %v, %v", names, err)
		}
		r.Stop(first.ID)
		second, _ := r.Coordinator()
		if got := committedAt(r, second, "g"); got != "[{orders 0 4 -1 m false}]" {
			t.Errorf("the next coordinator reads %s", got)
		}
	})
}

// Offsets of consumer groups with members are kept. The others expire on the replicated clock.
func TestOffsetsExpire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Offsets.Retention, c.Offsets.IdleAfter = time.Nanosecond, time.Millisecond
		})
		topic := r.Create(r.Members[1], "orders", 1)
		leader, c := r.Coordinator()
		expire := func(group string) {
			r.Until("the offsets of "+group+" expire", func() bool {
				if err := leader.Cluster.ExpireOffsets(r.Ctx()); err != nil {
					t.Fatal(err)
				}
				return committedAt(r, leader, group) == "[]"
			})
		}
		r.Commit("first", offsetOf(topic, 5))
		expire("first")
		before := leader.Node.Catalog().Log().Applied().Get()
		if err := leader.Cluster.ExpireOffsets(r.Ctx()); err != nil || leader.Node.Catalog().Log().Applied().Get() != before {
			t.Errorf("an entry for nothing that could expire: %v", err)
		}
		var m consumer
		m.join(t, c)
		if _, code := m.sync(c, "all"); code != 0 || m.commit(c, topic.ID, 7) != 0 {
			t.Fatalf("the member cannot commit; SyncGroup: code %d", code)
		}
		r.Commit("later", offsetOf(topic, 5))
		expire("later")
		if got := committedAt(r, leader, "billing"); got != "[{orders 0 7 2  false}]" {
			t.Errorf("the consumer group with a member has %s", got)
		}
	})
}

// The catalog's lock is held while offsets are copied.
func TestGroupNamedManyTimesIsReadOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "orders", 1)
		r.Commit("g", offsetOf(topic, 5))
		m, _ := r.Coordinator()
		names := slices.Repeat([]string{"g"}, 1<<20)
		allocs := testing.AllocsPerRun(1, func() {
			if committed, err := m.Cluster.Committed(r.Ctx(), names); err != nil || len(committed["g"]) != 1 {
				t.Errorf("committed is %v, %v", committed, err)
			}
		})
		if allocs > float64(len(names))/2 { // the nodes allocate meanwhile, too
			t.Errorf("%v allocations for %d names", allocs, len(names))
		}
	})
}

// The coordinator may miss the moment at which the last consumer group expires, as when that proposal times out.
func TestLastExpiredGroupIsNotListed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "orders", 1)
		leader, c := r.Coordinator()

		var m consumer
		m.join(t, c)
		if _, code := m.sync(c, "all"); code != 0 || m.commit(c, topic.ID, 7) != 0 {
			t.Fatalf("the member cannot commit; SyncGroup: code %d", code)
		}
		c.Leave(&kmsg.LeaveGroupRequest{Group: "billing", MemberID: m.id}, func(*kmsg.LeaveGroupResponse) {})
		r.Until("the catalog has no group", func() bool {
			_, err := leader.Cluster.Submit(r.Ctx(), fsm.CatalogGroup, fsm.KindExpireOffsets, consumers.ExpireOffsets{})
			return err == nil && !leader.Cluster.HasCommitted("billing")
		})

		if err := leader.Cluster.ExpireOffsets(r.Ctx()); err != nil || len(c.List()) > 0 {
			t.Errorf("the coordinator lists %v: %v", c.List(), err)
		}
	})
}

package standalone

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

func TestTheBrokerFollowsCommitsAndDeletions(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil)
		r.commit("a", 1, 0, 5)
		r.commit("a", 1, 1, 6)
		r.commit("b", 1, 0, 7)
		r.expectSoon("a t/0=5", "a t/1=6", "b t/0=7")

		r.commit("a", 1, 0, 2)
		r.expectSoon("a t/0=2", "a t/1=6", "b t/0=7")

		r.apply(&consumers.DeleteOffsets{Group: []byte("a"), Partitions: []fsm.TP{{Topic: 1}}})
		r.deleteGroup("b")
		r.expectSoon("a t/1=6")
		if groups, err := r.admin.GroupProtocols(r.t.Context()); err != nil || len(groups) != 1 {
			r.t.Errorf("the broker lists %v, %v", groups, err)
		}
	})
}

func TestAnOffsetIsNeverBeyondTheBrokersLog(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil)
		r.commit("a", 1, 0, 150)
		r.expectSoon("a t/0=100")

		r.mu.Lock()
		r.ends[fsm.TP{Topic: 1}] = 200 // no version says so
		r.mu.Unlock()
		r.expectSoon("a t/0=150")
	})
}

func TestOffsetsOfTopicsThatAreNotServedStay(t *testing.T) {
	inRig(t, func(r *rig) {
		r.stop()
		r.serve(1, r.createTopic("t"), nil)
		later := r.createTopic("later")
		r.commitOnBroker("deleted", "t", 1)
		r.commitOnBroker("mixed", "t", 2)
		r.commitOnBroker("mixed", "later", 3)
		r.commitOnBroker("other", "later", 4)
		r.start()
		r.expectSoon("mixed later/0=3", "other later/0=4")

		r.commit("other", 2, 0, 9)
		r.serve(2, later, nil)
		r.expectSoon("other later/0=9")
	})
}

func TestNothingIsWrittenFromACatalogThatMayBeOld(t *testing.T) {
	inRig(t, func(r *rig) {
		r.stop()
		r.serve(1, r.createTopic("t"), nil)
		r.commitOnBroker("new", "t", 8)
		r.commit("old", 1, 0, 1)
		r.noQuorum = true
		r.start()
		r.pass(2 * warnAfter)
		r.expect("new t/0=8")
		if found := r.keeper.Findings(); found != nil {
			r.t.Errorf("a missing quorum is reported as %v", found)
		}
	})
}

func TestOffsetsStayWhileAMigrationMayBeRolledBack(t *testing.T) {
	inRig(t, func(r *rig) {
		r.change(func(*fsm.Catalog) { r.mayRollBack = true })
		r.serve(1, r.createTopic("t"), nil)
		r.commitOnBroker("a", "t", 8)
		r.commit("a", 1, 0, 9)
		r.expectSoon("a t/0=8")

		r.change(func(*fsm.Catalog) { r.mayRollBack = false })
		r.expectSoon("a t/0=9")
	})
}

func TestOffsetsReturnAfterARebuildAndARestartOfTheBroker(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil)
		r.commit("a", 1, 0, 5)
		r.expectSoon("a t/0=5")

		r.must(r.admin.DeleteTopic(r.t.Context(), "t"))
		r.must(r.admin.DeleteGroup(r.t.Context(), "a"))
		rebuilt := r.createTopic("t")
		rebuilt.UUID = r.uuids[1] // as on a broker without topic ids
		r.serve(1, rebuilt, nil)
		r.expectSoon("a t/0=5")

		r.must(r.admin.DeleteGroup(r.t.Context(), "a"))
		r.change(func(*fsm.Catalog) { r.since = time.Now() })
		r.expectSoon("a t/0=5")
	})
}

// Kafka expires the offsets of a group that has had members a fixed time after they left, whatever is committed later.
func TestAGroupWithFormerMembersIsWrittenAnew(t *testing.T) {
	inRig(t, func(r *rig) {
		r.stop()
		r.serve(1, r.createTopic("t"), nil)
		client, err := kgo.NewClient(kgo.SeedBrokers("broker:19092"), kgo.Dialer(r.dial))
		r.must(err)
		defer client.Close()
		join := kmsg.NewPtrJoinGroupRequest()
		join.Group, join.ProtocolType, join.InstanceID = "a", "consumer", new("static")
		join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 300_000, 1000
		join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
		joined, err := join.RequestWith(r.t.Context(), client)
		r.must(err)
		r.must(kerr.ErrorForCode(joined.ErrorCode))

		r.commit("a", 1, 0, 5)
		r.start()
		r.expectSoon("a t/0=5")
		if groups, err := r.admin.GroupProtocols(r.t.Context()); err != nil || groups["a"] != "" {
			r.t.Errorf("the broker lists %v, %v", groups, err)
		}
	})
}

func TestAnIdleClusterOnlyChecksOffsetsAndKeepsThemFromExpiring(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil)
		r.commit("a", 1, 0, 5)
		r.pass(2 * promised)

		before := r.allRequests() - r.requests[kmsg.ApiVersions].Load() // an idle connection is opened again
		fetches := r.requests[kmsg.OffsetFetch].Load()
		for range checkEvery / (5 * time.Second) { // entries that change no offset
			r.commit("a", 1, 0, 5)
			r.pass(5 * time.Second)
		}
		fetches = r.requests[kmsg.OffsetFetch].Load() - fetches
		if n := r.allRequests() - r.requests[kmsg.ApiVersions].Load() - before; n != 1 || fetches != 1 {
			r.t.Errorf("%d requests were sent, of which %d read the offsets back", n, fetches)
		}

		r.stop()
		r.must(r.admin.AlterConfig(r.t.Context(), kmsg.ConfigResourceTypeBroker, "0", map[string]*string{"offsets.retention.minutes": new("4")}))
		r.start()
		r.pass(promised)
		for range 3 {
			commits := r.requests[kmsg.OffsetCommit].Load()
			r.pass(2 * time.Minute)
			if n := r.requests[kmsg.OffsetCommit].Load() - commits; n < 1 || n > 2 {
				r.t.Errorf("the offset was committed %d times in half of its retention", n)
			}
		}
	})
}

func TestABusyGroupIsWrittenOnceInAPeriod(t *testing.T) {
	inRig(t, func(r *rig) {
		const groups, periods = 100, 3
		r.serve(1, r.createTopic("t"), nil)
		var want []string
		for g := range groups {
			want = append(want, fmt.Sprintf("g%02d t/0=%d", g, periods*7-1))
		}
		for second := range int64(periods * 7) {
			for g := range groups {
				r.commit(fmt.Sprintf("g%02d", g), 1, 0, second)
			}
			r.pass(time.Second)
		}
		r.expectSoon(want...)
		if n := r.requests[kmsg.OffsetCommit].Load(); n > groups*(periods+1) {
			r.t.Errorf("the broker got %d commits", n)
		}
	})
}

func TestFlushWritesAtOnceAndCounts(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil)
		r.commit("a", 1, 0, 5)
		r.commit("a", 1, 2, 5) // not served
		r.commit("b", 1, 1, 6)
		f, err := r.keeper.Flush(r.t.Context())
		if err != nil || f.Groups != 2 || f.Offsets != 2 || f.Missing != 1 || fmt.Sprint(f.Unserved) != "[a]" {
			r.t.Errorf("%+v, %v", f, err)
		}
		r.expect("a t/0=5", "b t/1=6")
	})
}

func TestANodeThatStopsLeavesCurrentOffsets(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil)
		r.commit("a", 1, 0, 5)
		r.expectSoon("a t/0=5")

		r.change(func(*fsm.Catalog) { r.noQuorum = true })
		r.commit("a", 1, 0, 6)
		r.keeper.CatchUp(r.t.Context())
		r.expect("a t/0=6")
	})
}

func TestAGroupThatTimesOutKeepsNoOtherFromItsTurn(t *testing.T) {
	inRig(t, func(r *rig) {
		stuck := groupIn(0)
		other := groupIn(shards - 1)
		r.fake.ControlKey(int16(kmsg.OffsetFetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
			r.fake.KeepControl()
			resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
			resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
			return resp, nil, req.(*kmsg.OffsetFetchRequest).Group == stuck
		})
		r.serve(1, r.createTopic("t"), nil)
		r.commit(stuck, 1, 0, 5)
		r.pass(warnAfter + promised)

		r.commit(other, 1, 0, 6)
		r.pass(requestsWithin)
		r.pass(promised)
		if has, err := r.admin.GroupOffsets(r.t.Context(), other, ""); err != nil || len(has["t"]) != 1 {
			r.t.Errorf("the broker has %v: %v", has, err)
		}
		if found := r.keeper.Findings(); len(found) != 1 {
			r.t.Errorf("status shows %v", found)
		}
	})
}

// groupIn returns a group name that belongs to a shard.
func groupIn(shard int) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint("g", i); shardOf(name) == shard {
			return name
		}
	}
}

package standalone

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/broker"
)

// intercept lets respond answer in the broker's place, whenever it returns true.
func intercept[Req kmsg.Request, Resp kmsg.Response](r *rig, key kmsg.Key, respond func(Req, Resp) bool) {
	r.fake.ControlKey(int16(key), func(req kmsg.Request) (kmsg.Response, error, bool) {
		r.fake.KeepControl()
		resp := req.ResponseKind().(Resp)
		return resp, nil, respond(req.(Req), resp)
	})
}

// refuseCommits returns the error code to the groups that begin with the prefix, until it is set to 0.
func (r *rig) refuseCommits(prefix string, err *kerr.Error) (code *atomic.Int32) {
	code = new(atomic.Int32)
	code.Store(int32(err.Code))
	intercept(r, kmsg.OffsetCommit, func(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) bool {
		resp.Topics = []kmsg.OffsetCommitResponseTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: int16(code.Load())}}}}
		return code.Load() != 0 && strings.HasPrefix(req.Group, prefix)
	})
	return code
}

// listAs makes the broker list one group, with the protocol type of its former members.
func (r *rig) listAs(group, protocol string) {
	intercept(r, kmsg.ListGroups, func(_ *kmsg.ListGroupsRequest, resp *kmsg.ListGroupsResponse) bool {
		resp.Groups = []kmsg.ListGroupsResponseGroup{{Group: group, ProtocolType: protocol}}
		return true
	})
}

func (r *rig) notedGroups() map[string]Group {
	r.t.Helper()
	s, err := Read(r.t.Context(), r.admin)
	r.must(err)
	return s.Groups
}

func TestOffsetsThatChangeOnTheBrokerAreWrittenAgain(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil)
		r.commit("changed", 1, 0, 5)
		r.commit("deleted", 1, 0, 6)
		r.commit("extended", 1, 1, 7)
		r.expectSoon("changed t/0=5", "deleted t/0=6", "extended t/1=7")

		r.commitOnBroker("changed", "t", 0)
		r.must(r.admin.DeleteGroup(r.t.Context(), "deleted"))
		r.commitOnBroker("extended", "t", 1)
		r.pass(checkEvery)
		r.expectSoon("changed t/0=5", "deleted t/0=6", "extended t/1=7")
	})
}

func TestChecksHaveABudgetAndReachEveryGroup(t *testing.T) {
	inRig(t, func(r *rig) {
		const groups = 2 * shards * checkedGroups
		r.serve(1, r.createTopic("t"), nil)
		for g := range groups {
			r.commit(fmt.Sprint("g", g), 1, 0, 5)
		}
		r.pass(2 * promised)

		before := r.requests[kmsg.OffsetFetch].Load()
		r.change(func(*fsm.Catalog) { r.replicas.Note(1) })
		r.pass(period)
		if n := r.requests[kmsg.OffsetFetch].Load() - before; n > (shards+1)*checkedGroups {
			r.t.Errorf("%d groups were read in one period", n)
		}
		r.pass(4 * period)
		if n := r.requests[kmsg.OffsetFetch].Load() - before; n != groups {
			r.t.Errorf("%d of %d groups were read", n, groups)
		}
	})
}

func TestFlushFailsIfTheBrokerDoesNotReturnWhatItHasAccepted(t *testing.T) {
	inRig(t, func(r *rig) {
		intercept(r, kmsg.OffsetCommit, func(req *kmsg.OffsetCommitRequest, _ *kmsg.OffsetCommitResponse) bool { return req.Group != "kept" })
		r.serve(1, r.createTopic("t"), nil)
		for _, name := range []string{"kept", "lost", "lost too"} {
			r.commit(name, 1, 0, 5)
		}
		if _, err := r.keeper.Flush(r.t.Context()); err == nil || !strings.Contains(err.Error(), `["lost" "lost too"]`) {
			r.t.Errorf("Flush returns %v", err)
		}
	})
}

func TestEachRefusedGroupIsNamedAndDelaysNoOther(t *testing.T) {
	inRig(t, func(r *rig) {
		code := r.refuseCommits("denied", kerr.GroupAuthorizationFailed)
		r.serve(1, r.createTopic("t"), nil)
		for g := range namedInStatus + 2 {
			r.commit(fmt.Sprint("denied\n", g), 1, 0, 5)
		}
		r.pass(warnAfter + promised)
		r.commit("a", 1, 0, 6)
		r.expectSoon("a t/0=6")

		found := r.keeper.Findings()
		for _, want := range []string{`"denied\n0" "denied\n1"`, "and 2 more", "GROUP_AUTHORIZATION_FAILED"} {
			if len(found) != 1 || !strings.Contains(found[0].What, want) {
				r.t.Errorf("status shows %v, without %s", found, want)
			}
		}
		if noted := r.notedGroups(); len(noted) != namedInStatus+2 || noted["denied\n0"].Outdated == "" {
			r.t.Errorf("the state has %v", noted)
		}

		code.Store(0)
		r.pass(retryAfter + 2*promised)
		if found, noted := r.keeper.Findings(), r.notedGroups(); len(found)+len(noted) > 0 {
			r.t.Errorf("afterwards status shows %v, and the state has %v", found, noted)
		}
	})
}

func TestTheStateNamesAGroupWithAnUnservedPartitionButNotALoweredOne(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil)
		r.change(func(*fsm.Catalog) { delete(r.ends, fsm.TP{Topic: 1, Partition: 1}) })
		r.commit("lowered", 1, 0, 1<<20)
		r.commit("unserved", 1, 1, 5)
		r.pass(warnAfter + promised)
		if got := slices.Collect(maps.Keys(r.notedGroups())); !slices.Equal(got, []string{"unserved"}) || r.keeper.Findings() != nil {
			r.t.Errorf("the state names %q, and status shows %v", got, r.keeper.Findings())
		}

		r.mu.Lock()
		r.ends[fsm.TP{Topic: 1, Partition: 1}] = 100 // no version says that a lane has reconnected
		r.mu.Unlock()
		r.expectSoon("lowered t/0=100", "unserved t/1=5")
		if noted := r.notedGroups(); noted != nil {
			r.t.Errorf("the state has %v", noted)
		}
	})
}

func TestAFailedCleanupBlocksNoCommit(t *testing.T) {
	inRig(t, func(r *rig) {
		r.stop()
		r.serve(1, r.createTopic("t"), nil)
		r.commitOnBroker("a", "t", 1)
		r.listAs("a", "consumer")
		intercept(r, kmsg.DeleteGroups, func(_ *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) bool {
			resp.Groups = []kmsg.DeleteGroupsResponseGroup{{Group: "a", ErrorCode: kerr.GroupAuthorizationFailed.Code}}
			return true
		})
		r.start()

		for offset := range int64(8) {
			r.commit("a", 1, 0, 5+offset)
			r.expectSoon(fmt.Sprint("a t/0=", 5+offset))
		}
		if found := r.keeper.Findings(); len(found) != 1 || !strings.Contains(found[0].What, `delete group "a"`) {
			r.t.Errorf("status shows %v", found)
		}
	})
}

// Each member commits only its own partitions, so Kafka accepts a group whose offsets together exceed message.max.bytes.
func TestAGroupMayBeLargerThanABatch(t *testing.T) {
	inRig(t, func(r *rig) {
		const partitions, perBatch = 600, 500
		name := strings.Repeat("g", 2000)
		var deleted atomic.Int64
		intercept(r, kmsg.OffsetCommit, func(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) bool {
			resp.Topics = []kmsg.OffsetCommitResponseTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: kerr.InvalidCommitOffsetSize.Code}}}}
			return len(req.Topics[0].Partitions) > perBatch
		})
		intercept(r, kmsg.OffsetDelete, func(req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse) bool {
			if len(req.Topics) > perBatch {
				resp.ErrorCode = kerr.UnknownServerError.Code
				return true
			}
			deleted.Add(int64(len(req.Topics)))
			return false
		})
		intercept(r, kmsg.DeleteGroups, func(_ *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) bool {
			resp.Groups = []kmsg.DeleteGroupsResponseGroup{{Group: name, ErrorCode: kerr.UnknownServerError.Code}}
			return partitions-deleted.Load() > perBatch
		})

		info, err := r.admin.CreateTopic(r.t.Context(), "t", partitions, nil)
		r.must(err)
		r.serve(1, info, nil)
		for n := range int32(partitions) {
			r.change(func(*fsm.Catalog) { r.ends[fsm.TP{Topic: 1, Partition: n}] = 100 })
			r.commit(name, 1, n, 5)
		}
		r.pass(promised)
		if has, err := r.admin.GroupOffsets(r.t.Context(), name, ""); err != nil || len(has["t"]) != partitions {
			r.t.Errorf("the broker has %d offsets: %v", len(has["t"]), err)
		}

		r.deleteGroup(name)
		r.expectSoon()
	})
}

func TestAStreamsGroupOfTheBrokerIsKept(t *testing.T) {
	inRig(t, func(r *rig) {
		r.stop()
		r.serve(1, r.createTopic("t"), nil)
		r.commitOnBroker("old", "t", 1)
		r.listAs("old", broker.StreamsProtocol)
		for _, name := range []string{"old", "new"} {
			r.commit(name, 1, 0, 5)
			r.change(func(c *fsm.Catalog) { c.Consumers.Groups[name].Members = &consumers.ModernMembers{Topology: []byte{1}} })
		}
		r.start()
		r.expectSoon("old t/0=5")

		// The broker reports no metadata.version, so it may be Kafka 4.2.0.
		f, err := r.keeper.Flush(r.t.Context())
		if noted := r.notedGroups(); err != nil || !slices.Equal(f.Streams, []string{"new"}) || len(noted) != 1 || !noted["new"].Streams {
			r.t.Errorf("Flush names %q, and the state has %v: %v", f.Streams, noted, err)
		}

		r.deleteGroup("old")
		r.expectSoon()
		if n := r.requests[kmsg.DeleteGroups].Load(); n > 0 {
			r.t.Errorf("%d groups were deleted", n)
		}
	})
}

// Release 1.5.0 adopted such a group under the broker's name, and stored its later commits under the client's.
func TestAStoredNameThatIsNotUTF8IsWrittenAsKafkaReadsIt(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil)
		r.commit("b\ufffdro", 1, 0, 10)
		r.commit("b\ufffdro", 1, 1, 11)
		r.commit("b\xfcro", 1, 0, 50)
		r.commit("caf\xe9", 1, 0, 51)
		r.expectSoon("b\ufffdro t/0=50", "b\ufffdro t/1=11", "caf\ufffd t/0=51")
	})
}

func TestGroupWithoutOffsetsIsNotReadInEveryTurn(t *testing.T) {
	inRig(t, func(r *rig) {
		var reads atomic.Int32
		intercept(r, kmsg.OffsetFetch, func(*kmsg.OffsetFetchRequest, *kmsg.OffsetFetchResponse) bool {
			reads.Add(1)
			return false
		})
		r.serve(1, r.createTopic("t"), nil)
		r.apply(&consumers.BeginGeneration{Group: "idle", Number: 1})
		r.pass(2 * period)

		before := reads.Load()
		for n := range int32(5) {
			r.apply(&consumers.BeginGeneration{Group: "idle", Number: 2 + n}) // this gives the group a turn
			r.pass(period)
		}
		if again := reads.Load() - before; again > 0 {
			r.t.Errorf("the group was read %d more times", again)
		}
	})
}

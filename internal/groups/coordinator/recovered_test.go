package coordinator

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// joinOwning sends the first JoinGroup of a cooperative consumer that got some partitions in a generation.
func (w *fixture) joinOwning(generation int32, partitions ...int32) int16 {
	s := kmsg.ConsumerMemberMetadata{Version: 3, Topics: []string{"orders"}, Generation: generation}
	if len(partitions) > 0 {
		s.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "orders", Partitions: partitions}}
	}
	req := w.consumer("").request()
	req.Protocols[0].Metadata = s.AppendTo(nil)

	code := make(chan int16, 1)
	w.coordinator().Join(req, Client{ID: "app"}, func(r *kmsg.JoinGroupResponse) { code <- r.ErrorCode })
	return <-code
}

func TestConsumerMustGiveUpItsPositionsAfterARecovery(t *testing.T) {
	withFixture(t, func(w *fixture) {
		m := w.consumer("")
		w.settle(m)
		if code := w.joinOwning(m.generation, 0); code != kerr.MemberIDRequired.Code {
			t.Errorf("without a recovery, a consumer that owns a partition gets code %d", code)
		}

		w.mu.Lock()
		w.catalog.Catalog.Consumers.Recover(consumers.Env{}, func(fsm.TP) (int64, bool) { return 0, false })
		w.mu.Unlock()
		w.failOver()

		for _, generation := range []int32{m.generation, m.generation + 3} { // the lost nodes may have known later ones
			if code := w.joinOwning(generation, 0); code != kerr.IllegalGeneration.Code {
				t.Errorf("a consumer that owns a partition of generation %d gets code %d", generation, code)
			}
		}
		if code := w.joinOwning(m.generation); code != kerr.MemberIDRequired.Code {
			t.Errorf("a consumer that has given up its partitions gets code %d", code)
		}
	})
}

// commitAs commits an offset without naming a member.
func (w *fixture) commitAs(client Client, offset int64) int16 {
	done := make(chan int16, 1)
	w.coordinator().Commit(Committer{Generation: -1, Version: 2, Client: client},
		consumers.OffsetCommit{Group: "g", RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: fsm.TP{Topic: 1}, Offset: offset}}},
		func(code int16, _ []int16) { done <- code })
	return <-done
}

// After UNKNOWN_MEMBER_ID, aiokafka commits its position without a generation, and only then joins again.
func TestRemovedConsumerCannotCommitItsLostPosition(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.catalog.Catalog.FeatureLevel = fsm.RisingEpochsLevel
		m, app := w.consumer(""), Client{ID: "app", Host: "/127.0.0.1"}
		w.settle(m)
		m.commit(200)

		w.mu.Lock()
		w.apply(fsm.Control(fsm.KindRecover, fsm.Recover{Number: 1, Reconcile: &fsm.Reconciliation{Ends: map[uint64][]int64{1: {100}}}}))
		w.mu.Unlock()
		w.failOver()

		for _, commit := range []struct {
			what   string
			by     Client
			offset int64
			want   int16
		}{
			{"the lost position", app, 200, kerr.UnknownMemberID.Code},
			{"an earlier position", app, 50, codeNone},
			{"a tool on the same host", Client{ID: "admin", Host: app.Host}, 120, codeNone},
			{"a tool with the same client id", Client{ID: app.ID, Host: "/127.0.0.2"}, 130, codeNone},
			{"the lost position after those commits", app, 200, kerr.UnknownMemberID.Code},
		} {
			if code := w.commitAs(commit.by, commit.offset); code != commit.want {
				t.Errorf("%s: code %d, want %d", commit.what, code, commit.want)
			}
		}

		m = w.consumer("")
		w.settle(m)
		w.leave(m)
		if code := w.commitAs(app, 200); code != codeNone {
			t.Errorf("after the client has joined again and left, its commit gets code %d", code)
		}
	})
}

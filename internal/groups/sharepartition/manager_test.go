package sharepartition_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/sharestate"
	"lockstep/internal/cluster/status"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

const (
	accept, release, reject, renew = proxy.AckAccept, proxy.AckRelease, proxy.AckReject, proxy.AckRenew
	invalid, notLeader, notHeld    = 42, 6, 121
)

func TestAcknowledgements(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(30)
		a, b := w.member(), w.member()
		a.acks(notHeld, ack(accept, 0, 0))
		a.gets(10, "0-9#1")
		b.gets(10, "10-19#1")
		a.acks(notHeld, ack(accept, 0, 5), ack(accept, 9, 10))
		b.acks(invalid, ack(accept, 10, math.MaxInt64-1))
		w.stands(0, 30)
		a.acks(0, ack(accept, 0, 3), ack(release, 4, 5), ack(reject, 6, 7))
		a.acks(notHeld, ack(accept, 0, 0))
		a.acks(notHeld, ack(accept, 4, 4))
		w.stands(4, 24)
		b.gets(4, "4-5#2 20-21#1")
		a.Close()
		w.pass(time.Second)
		b.maxBytes = 1
		b.gets(100, "8-8#2")
		w.counted("lockstep_share_acknowledged_records_total", 8)
		w.Reports(w.Members[3], "the share group", func(s status.Cluster) bool { return fmt.Sprint(s.ShareGroups) == "{1 [{{g 24 15} 0}]}" })
	})
}

func TestLocksExpireUnlessRenewed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(groupconfig.LockDuration, "4000")
		w.produce(4)
		a, b := w.member(), w.member()
		a.gets(10, "0-3#1")
		w.pass(2 * time.Second)
		a.acks(0, ack(renew, 0, 1))
		b.gets(10, "")
		w.pass(time.Second / 2)
		b.gets(10, "2-3#2")
		a.acks(notHeld, ack(accept, 2, 2))
		a.acks(0, ack(accept, 0, 0))
		w.set(groupconfig.Renewal, "false")
		w.pass(2 * time.Second)
		b.gets(10, "1-1#2")
		b.acks(notHeld, ack(renew, 1, 1))
		w.counted("lockstep_share_expired_locks_total", 3)
	})
}

// The consumer fails at record 0, and releases all that came with it.
func TestPoisonSparesItsNeighbours(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(50)
		m := w.member()
		for i, last := range []int64{39, 39, 39, 19, 0} {
			m.gets(40, fmt.Sprintf("0-%d#%d", last, i+1))
			m.acks(0, ack(release, 0, last))
		}
		for offset := range int64(19) {
			m.gets(40, fmt.Sprintf("%d-%[1]d#5", offset+1))
		}
		m.gets(40, "20-39#4")
		m.gets(40, "40-49#1")
		w.stands(1, 49)
		w.counted("lockstep_share_dropped_records_total", 1)
	})
}

// The log is larger than the memory for it, so the hanging member's records must be read again.
func TestHangingMemberHoldsOnlyItsOwn(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(groupconfig.MaxLocks, "210")
		for range 10 {
			w.produce(200)
		}
		hangs, m := w.member(), w.member()
		hangs.gets(110, "0-109#1")
		m.gets(90, "110-199#1")
		m.acks(0, ack(accept, 110, 199))
		for at := int64(200); at < 2000; at += 100 {
			m.gets(500, fmt.Sprintf("%d-%d#1", at, at+99))
			m.acks(0, ack(accept, at, at+99))
		}
		hangs.Close()
		m.gets(500, "0-109#2")
	})
}

func TestWaitingMembersShareWhatComes(t *testing.T) {
	inWorld(t, func(w *world) {
		got, gone := make(chan string, 4), w.member()
		for _, m := range []*member{gone, w.member(), w.member(), w.member()} {
			go func() { got <- m.fetch(100) }()
		}
		w.pass(time.Second / 2)
		gone.Close()
		w.produce(9)
		if all := slices.Sorted(slices.Values([]string{<-got, <-got, <-got, <-got})); strings.Join(all, ",") != ",0-2#1,3-5#1,6-8#1" {
			t.Errorf("got %q", all)
		}
	})
}

func TestNewLeaderDeliversWhatIsNotDone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(10)
		old := w.member()
		old.gets(8, "0-7#1")
		old.acks(0, ack(accept, 0, 1), ack(release, 2, 3), ack(reject, 5, 5))
		w.Cut(2, 1, 3)
		unknown := old.Acknowledge(w.topic.At(1), []proxy.Acknowledgement{ack(accept, 6, 7)})
		w.pass(400 * time.Millisecond) // its lease is over, and Raft has not noticed
		old.gets(10, "code 6")
		if code := <-unknown; code != notLeader {
			t.Errorf("an acknowledgement that no majority has: code %d", code)
		}
		w.Heal()
		w.pass(3 * time.Second)
		w.member().gets(10, "2-3#2 4-4#1 6-9#1")
		old.acks(notLeader, ack(accept, 4, 4))
	})
}

func TestWhatIsNoRecordIsSettled(t *testing.T) {
	inWorld(t, func(w *world) {
		w.edit(func() { w.aborted = []int64{2} })
		w.produce(2)
		w.produce(2, func(b kafkawire.Batch) []byte { kafkawire.MarkTransactional(b); return b })
		w.produce(1, func(kafkawire.Batch) []byte { return kafkawire.AppendMarker(nil, 7, 0, false) })
		w.produce(3, func(kafkawire.Batch) []byte { return kafkawire.AppendFiller(nil, 3, 1<<61, 0, 0) })
		w.produce(4, func(b kafkawire.Batch) []byte {
			return kafkawire.AppendSelected(nil, b, []kafkawire.Offsets{{First: 1, End: 2}})
		})
		w.produce(2, func(b kafkawire.Batch) []byte { return kafkawire.AppendEmptied(nil, b) })
		w.member().gets(100, "0-3#1 9-9#1")
		w.stands(0, 5)
		w.set(groupconfig.IsolationLevel, "read_committed")
		w.reset(0)
		w.member().gets(100, "0-1#1 9-9#1")
		w.stands(0, 3)
	})
}

func TestNothingIsPassedOverOnTheBrokersWord(t *testing.T) {
	inWorld(t, func(w *world) {
		missing := func(kafkawire.Batch) []byte { return nil }
		w.produce(2)
		w.produce(2, missing)
		w.produce(2)
		w.produce(2, missing)
		m := w.member()
		m.gets(100, "0-1#1")
		m.acks(0, ack(accept, 0, 1))
		for range 33 {
			m.gets(100, "") // the topic is not compacted
		}
		w.Reports(w.Members[1], "the partition", func(s status.Cluster) bool { return strings.Contains(fmt.Sprint(s.Problems()), "no records of jobs/1") })
		w.edit(func() { w.compacted, w.reading = true, func() { w.changes.Set(w.changes.Get() + 1) } })
		m.gets(100, "") // the broker's copy changes under the read
		w.edit(func() { w.reading = func() {} })
		m.gets(100, "4-5#1")
		m.gets(100, "") // no batch follows the second hole
		w.produce(2, func(b kafkawire.Batch) []byte { b[len(b)-2]++; return b })
		m.gets(100, "") // only a damaged one
		w.stands(4, 6)
	})
}

func TestWhereAQueueBegins(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(5)
		w.pass(10 * time.Second)
		w.produce(5)
		for _, tc := range [][2]string{{"by_duration:PT5S", "5-9#1"}, {"earliest", "0-9#1"}, {"by_duration:PT0S", ""}, {"latest", ""}} {
			w.reset(-1)
			w.stands(-1, -1)
			w.set(groupconfig.OffsetReset, tc[0])
			w.member().gets(100, tc[1])
		}
		w.stands(10, 0)
		w.reset(2)
		w.stands(2, 8)
		m := w.member()
		m.gets(2, "2-3#1")
		w.Submit(w.Members[2].Node, 1, fsm.KindLogStart, fsm.LogStart{TP: fsm.TP(w.topic.At(1)), Offset: 7})
		m.acks(0, ack(release, 2, 3))
		m.gets(100, "7-9#1")
		w.pass(3 * time.Second)
		w.counted("lockstep_share_dropped_records_total", 5)

		w.alter(nil, w.topic.ID)
		w.member().gets(1, "code 3")
		w.Holds(w.Members[3], 1, "no queue", func(g *fsm.Group) bool { return len(g.SharePartitions) == 0 })
	})
}

// A share-partition whose state epoch is ahead of the leader's catalog belongs to a share group that it does not know
// yet.
func TestLaggingCatalogDropsNoQueue(t *testing.T) {
	inWorld(t, func(w *world) {
		g, key := w.Members[2].Node.Group(1), sharestate.Key{Group: "new", TP: fsm.TP(w.topic.At(1))}
		if _, err := g.ProposeAndWait(w.Ctx(), fsm.Binary(&sharestate.Open{Key: key, StateEpoch: sharestate.StateEpoch{Index: 1 << 20}, Term: g.Leading.Get().Term})); err != nil {
			t.Fatal(err)
		}
		w.pass(5 * time.Second)
		w.Holds(w.Members[2], 1, "the queue", func(g *fsm.Group) bool { return g.SharePartitions.Get(key) != nil })
	})
}

func TestMembersOfAnIdleQueueLeaveNothingBehind(t *testing.T) {
	inWorld(t, func(w *world) {
		for range 3 {
			m := w.member()
			m.gets(1, "")
			m.Close()
		}
		w.edit(func() {
			if len(w.waiters) != 1 {
				t.Errorf("the applier has %d waiters", len(w.waiters))
			}
		})
		w.produce(1)
		w.member().gets(1, "0-0#1")
	})
}

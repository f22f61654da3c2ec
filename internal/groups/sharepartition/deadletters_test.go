package sharepartition_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/status"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

func TestDeadLettersOfEveryCause(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(groupconfig.DeadLetterTopic, "dlq.jobs")
		w.set(groupconfig.DeliveryLimit, "2")
		w.set(groupconfig.LockDuration, "2000")
		w.produce(7)
		m := w.member()
		m.gets(7, "0-6#1")
		m.acks(0, ack(accept, 0, 0), ack(proxy.AckGap, 1, 1), ack(reject, 2, 2), ack(release, 3, 6))

		m.gets(1, "3-3#2")
		m.acks(0, ack(reject, 3, 3))
		m.gets(1, "4-4#2")
		m.acks(0, ack(release, 4, 4))
		m.gets(1, "5-5#2")
		w.pass(3 * time.Second)
		m.gets(1, "6-6#2")
		m.Close()

		w.hasLetters("2#1 3#2 4#2! 5#2! 6#2!")
		w.stands(7, 0)
	})
}

func TestDeadLettersAreWrittenByTheNextLeader(t *testing.T) {
	inWorld(t, func(w *world) {
		w.stuckLetters().Close()
		w.stands(1, 2)

		w.Stop(2)
		w.refuseLetters(nil)
		w.hasLetters("1#1=100 2#1=100")
		w.stands(4, 0)
	})
}

func TestDeadLettersThatAreStuckStopDeliveries(t *testing.T) {
	inWorld(t, func(w *world) {
		m := w.stuckLetters()
		w.set(groupconfig.MaxLocks, "2")
		w.produce(1)
		w.pass(30 * time.Second)
		m.gets(1, "")

		stuck := func(s status.Cluster) bool {
			said := fmt.Sprint(s.Warnings())
			return s.Healthy && strings.Contains(said, `2 dead letters of share group "g" are stuck`) && strings.Contains(said, "no room")
		}
		w.Reports(w.Members[1], "the stuck letters", stuck)
		w.counted("lockstep_share_dead_letters_stuck", 2)
		if r := w.Members[1].Cluster.Adopter.Leave(w.Ctx(), adopt.LeaveRequest{}); !strings.Contains(r[2].Error, "unwritten dead letters") {
			t.Errorf("leave reports %+v", r)
		}

		w.set(groupconfig.DeadLetterTopic, "")
		w.hasLetters("")
		m.gets(1, "4-4#1")
		w.Reports(w.Members[1], "no stuck letters", func(s status.Cluster) bool { return !stuck(s) })
		w.counted("lockstep_share_dead_letters_stuck", 0)
	})
}

func TestDeadLettersOutliveRecordsAndOffsets(t *testing.T) {
	inWorld(t, func(w *world) {
		w.stuckLetters().Close()
		w.Submit(w.Members[2].Node, 1, fsm.KindLogStart, fsm.LogStart{TP: fsm.TP(w.topic.At(1)), Offset: 2})
		w.reset(4)
		w.member().gets(1, "")
		w.alter(nil, w.topic.ID)
		w.pass(3 * time.Second)

		w.refuseLetters(nil)
		w.hasLetters("1#1 2#1=100")
		w.Holds(w.Members[3], 1, "no queue", func(g *fsm.Group) bool { return len(g.SharePartitions) == 0 })
	})
}

func TestDeadLettersWaitForRecordsThatTheBrokerLacks(t *testing.T) {
	inWorld(t, func(w *world) {
		w.stuckLetters()
		w.Settle()
		var stored kafkawire.Batch
		w.edit(func() {
			stored = w.batches[0]
			w.batches = nil
		})
		w.refuseLetters(nil)
		w.hasLetters("")

		compacted := kafkawire.AppendSelected(nil, stored, []kafkawire.Offsets{{First: 2, End: 4}})
		w.edit(func() { w.batches = append(w.batches, compacted) })
		w.hasLetters("1#1 2#1=100")
	})
}

// Each value's length tells its offset. Together they need several reads and rounds.
func TestDeadLettersCopyTheirOwnRecords(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(groupconfig.DeadLetterTopic, "dlq.jobs")
		w.set(groupconfig.DeadLetterCopy, "true")
		m := w.member()
		m.maxBytes = 8 << 20
		for _, first := range []int{0, 4} {
			w.produce(4, func(kafkawire.Batch) []byte { return gzippedValues(400_000+first, 4) })
			m.gets(4, fmt.Sprintf("%d-%d#1", first, first+3))
		}

		m.acks(0, ack(reject, 0, 3), ack(accept, 4, 5), ack(reject, 6, 6))
		w.hasLetters("0#1=400000 1#1=400001 2#1=400002 3#1=400003 6#1=400006")
	})
}

// gzippedValues returns a batch of n values, each one byte longer than the one before.
func gzippedValues(size, n int) []byte {
	records := make([]kafkawire.Record, n)
	for i := range records {
		head := binary.AppendVarint([]byte{1}, int64(size+i))
		records[i].Payload = append(head, make([]byte, size+i+1)...)
	}

	b, _ := kafkawire.AppendBatch(nil, 1, records, -1, -1, -1)
	return b
}

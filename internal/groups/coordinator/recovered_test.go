package coordinator

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// joinOwning sends the first JoinGroup of a cooperative consumer that got some partitions in a generation.
func (w *world) joinOwning(generation int32, partitions ...int32) int16 {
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
	inWorld(t, func(w *world) {
		m := w.consumer("")
		w.settle(m)
		if code := w.joinOwning(m.generation, 0); code != kerr.MemberIDRequired.Code {
			t.Errorf("without a recovery, a consumer that owns a partition gets code %d", code)
		}

		w.mu.Lock()
		w.catalog.Catalog.Consumers.Recover(consumers.Env{}, func(fsm.TP) (int64, bool) { return 0, false })
		w.mu.Unlock()
		w.takeOver()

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

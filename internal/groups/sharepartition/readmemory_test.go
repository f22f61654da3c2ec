package sharepartition

import (
	"container/list"
	"encoding/binary"
	"testing"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/liveheap"
	"lockstep/kafkawire"
)

func TestSmallestBatchesStayWithinTheReadAhead(t *testing.T) {
	const limit = 2 << 20
	batch, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{Payload: []byte("\x01\x01\x00")}}, -1, -1, -1)
	if err != nil {
		t.Fatal(err)
	}

	for _, batches := range []int{1, 200} {
		held := liveheap.Of(func() any {
			var chunks list.List
			for counted := 0; counted < limit; {
				raw := make([]byte, 0, batches*len(batch))
				for offset := range uint64(batches) {
					binary.BigEndian.PutUint64(batch, offset)
					raw = append(raw, batch...)
				}
				c, err := chunkOf(raw, offsets{End: int64(batches)}, &broker.TxnStatuses{Decided: true}, 0)
				if err != nil {
					t.Fatal(err)
				}
				chunks.PushBack(c)
				counted += c.bytes
			}
			return &chunks
		})

		ratio := float64(held) / limit
		t.Logf("reads of %d batches: %.2f times the limit", batches, ratio)
		if ratio > 1.3 {
			t.Errorf("reads of %d batches take %d bytes with a limit of %d", batches, held, limit)
		}
	}
}

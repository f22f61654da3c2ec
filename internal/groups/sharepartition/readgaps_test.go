package sharepartition

import (
	"encoding/binary"
	"testing"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// A log may be adopted with the gaps of lockstep leave. A later gap is a missing batch, which must not be passed over.
func TestOnlyAdoptedGapsArePassed(t *testing.T) {
	var raw []byte
	for _, offset := range []uint64{3, 9} {
		b, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{Payload: []byte("\x02k\x02v\x00")}}, -1, -1, -1)
		if err != nil {
			t.Fatal(err)
		}
		binary.BigEndian.PutUint64(b, offset)
		raw = append(raw, b...)
	}

	for gapsEnd, want := range map[int64]int64{3: 4, 8: 4, 9: 10} {
		c, err := chunkOf(raw, offsets{First: 0, End: 10}, &broker.TxnStatuses{Decided: true}, gapsEnd)
		if err != nil || c.End != want {
			t.Errorf("with gaps up to offset %d, the chunk is %+v, and should end at offset %d: %v", gapsEnd, c, want, err)
		}
	}
}

package partlog

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"

	"lockstep/fsm/codec"
)

// TP names a partition by the catalog's topic id. A topic that is deleted and created again
// has another id.
type TP struct {
	Topic     uint64
	Partition int32
}

// String returns topic/partition, for logs.
func (tp TP) String() string { return fmt.Sprintf("%d/%d", tp.Topic, tp.Partition) }

// Compare orders partitions by topic and number.
func (tp TP) Compare(other TP) int {
	return cmp.Or(cmp.Compare(tp.Topic, other.Topic), cmp.Compare(tp.Partition, other.Partition))
}

// AppendTo encodes the partition.
func (tp TP) AppendTo(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, tp.Topic), uint64(uint32(tp.Partition)))
}

// ReadTP reads what AppendTo wrote.
func ReadTP(r *codec.Reader) TP { return TP{r.Number("topic", math.MaxUint64), r.Int31("partition")} }

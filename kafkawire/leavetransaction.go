package kafkawire

import "encoding/binary"

// LeaveTransaction makes a transaction's batch a plain one, in place. The checksum must be correct.
func LeaveTransaction(b Batch) {
	b.patch(offAttributes, binary.BigEndian.AppendUint16(nil, uint16(b.Attributes())&^attrTransactional))
}

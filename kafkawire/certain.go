package kafkawire

import (
	"bytes"
	"encoding/binary"
)

// A batch is certain if no Apache Kafka can refuse it for its content. Such a batch may be acknowledged before a broker has it, so
// it is never truncated. All nodes must agree on which batches these are, whatever their own settings and brokers are by then. The
// leader therefore marks a batch before it proposes it. The mark is a value of the partition leader epoch, which the checksum does
// not cover, and which neither a broker nor a client gets to see.

// certainMark is negative, as no leader epoch is.
const certainMark = 0xC0_4C_53_01

// MayBeCertain reports whether a batch is uncompressed and outside a transaction. A broker's codec may refuse what the node's has
// accepted, and a broker may refuse a transaction for its own reasons.
func (b Batch) MayBeCertain() bool { return b.Codec() == 0 && !b.IsTransactional() && !b.IsControl() }

// SetCertainMark sets or removes the mark, in place. A client may have sent any value there.
func (b Batch) SetCertainMark(marked bool) {
	switch {
	case marked == b.hasCertainMark():
	case marked:
		binary.BigEndian.PutUint32(b[offLeaderEpoch:], certainMark)
	default:
		binary.BigEndian.PutUint32(b[offLeaderEpoch:], ^uint32(0))
	}
}

func (b Batch) hasCertainMark() bool {
	return binary.BigEndian.Uint32(b[offLeaderEpoch:]) == certainMark
}

// IsCertain decides about a committed batch. It checks the records again, because merging and encoding follow the proxy's check. It
// accepts what CheckProduce would return unchanged, and never writes to the batch.
func (b Batch) IsCertain() bool {
	if len(b) < BatchHeaderLen || !b.hasCertainMark() || !b.MayBeCertain() {
		return false
	}

	var lim Limits
	if uint16(b.Attributes())&attrLeaderTime != 0 {
		lim.AppendTimeMs = b.MaxTimestamp()
	}
	if lim.AppendTimeMs < 0 { // Kafka would replace a max timestamp below -1, and no clock gives one
		return false
	}
	if _, rejection := checkFrame(b); rejection != nil || checkBatchHeader(b, lim) != nil {
		return false
	}
	found, rejection := checkRecords(b, &lim, nil)
	if rejection != nil || found.mustRewrite || found.timesDiffer && lim.AppendTimeMs != 0 {
		return false
	}
	head := storedHeader(b, &lim, found.newest)
	return bytes.Equal(head[:], b[offAttributes:offProducerID])
}

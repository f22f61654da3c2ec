package kafkawire

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// A batch is certain if no Apache Kafka can refuse it for its content. Such a batch may be acknowledged before a broker has it, so
// it is never truncated. All nodes must agree on which batches these are, whatever their own settings and brokers are by then. The
// leader therefore marks a batch before it proposes it. The mark is a value of the partition leader epoch, which the checksum does
// not cover, and which neither a broker nor a client gets to see.

// Certainty says which batches the brokers of a cluster cannot refuse.
type Certainty uint8

const (
	// NoneCertain is for brokers that may refuse any batch.
	NoneCertain Certainty = iota
	// PlainCertain covers uncompressed batches outside a transaction. A broker's codec may refuse what the node's has accepted,
	// and a broker may refuse a transaction for its own reasons.
	PlainCertain
	// AllCertain is for brokers that fetch their batches as followers, and check nothing but the checksum.
	AllCertain
)

// certainMarks are negative, as no leader epoch is.
var certainMarks = [...]uint32{NoneCertain: ^uint32(0), PlainCertain: 0xC0_4C_53_01, AllCertain: 0xC0_4C_53_02}

// IsPlain reports whether a batch is uncompressed and outside a transaction.
func (b Batch) IsPlain() bool { return b.Codec() == 0 && !b.IsTransactional() && !b.IsControl() }

// SetCertainty marks a batch in place if c covers it, and otherwise removes any mark. A client may have sent any value there.
func (b Batch) SetCertainty(c Certainty) {
	if c == PlainCertain && !b.IsPlain() {
		c = NoneCertain
	}
	if c != b.Certainty() {
		binary.BigEndian.PutUint32(b[offLeaderEpoch:], certainMarks[c])
	}
}

// Certainty returns a batch's mark.
func (b Batch) Certainty() Certainty {
	return Certainty(max(slices.Index(certainMarks[:], binary.BigEndian.Uint32(b[offLeaderEpoch:])), 0))
}

// IsCertain decides about a committed batch, and never writes to it. It repeats the checks of the brokers for which the batch was
// marked, because merging and encoding follow the proxy's check.
func (b Batch) IsCertain() bool {
	if len(b) < BatchHeaderLen {
		return false
	}
	switch b.Certainty() {
	case AllCertain:
		return b.ChecksumOK()
	case PlainCertain:
		return b.IsPlain() && b.passesUnchanged()
	}
	return false
}

// passesUnchanged reports whether CheckProduce would return the batch as it is.
func (b Batch) passesUnchanged() bool {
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

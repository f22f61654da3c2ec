package kafkawire

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

const (
	// DefaultMaxDecompressedBytes is the limit for a batch's decompressed records if Limits has none. Kafka has no
	// limit. But a broker would need longer to check a larger batch than the node waits for an append.
	DefaultMaxDecompressedBytes = 1 << 30
)

// Limits are the limits of a topic and of this node for a batch. Zero means no limit,
// unless a field says otherwise.
type Limits struct {
	// MaxBatchBytes is the topic's max.message.bytes, for the batch as sent.
	MaxBatchBytes int
	// MaxMergedBytes is the topic's size limit for a batch merged from several producers' batches; zero disables merging.
	MaxMergedBytes int
	// MaxDecompressedBytes limits the decompressed records; zero means
	// DefaultMaxDecompressedBytes.
	MaxDecompressedBytes int64
	// Compacted is set if the topic's cleanup.policy contains compact. Then every record
	// needs a key.
	Compacted bool
	// NowMs is the wall clock in Unix milliseconds, for the two limits below.
	NowMs int64
	// TimestampBeforeMaxMs and TimestampAfterMaxMs are the topic's
	// message.timestamp.before.max.ms and .after.max.ms.
	TimestampBeforeMaxMs, TimestampAfterMaxMs int64
	// ProduceVersion is the version of the Produce request. Versions 3 to 6 may not use
	// zstd, as in Kafka. Zero skips this check.
	ProduceVersion int16
	// InTransaction says that the request names a transactional id which the client may use.
	// Otherwise a transaction's batch is refused.
	InTransaction bool
	// Repair makes CheckProduce correct mistakes that brokers accept from clients: the
	// highest timestamp, attributes without a meaning, offset deltas, and bytes after a
	// compressed stream. Without Repair, such a batch is refused.
	Repair bool

	// Compression is how the topic's batches are stored.
	Compression Compression
	// Refused are codecs that a broker refuses. A batch that would be stored in one is stored
	// in gzip, or uncompressed if gzip is refused, too.
	Refused Codecs
	// AppendTimeMs, if not 0, is the timestamp that the leader gives every record
	// (message.timestamp.type LogAppendTime).
	AppendTimeMs int64

	// Reserve, if not nil, sets the total memory reserved for the check to n bytes, not counting the batch as sent. CheckProduce
	// calls it before it allocates, and again when it needs less. It may block if nothing was reserved before. A rewritten
	// batch's memory is still reserved when CheckProduce returns.
	Reserve func(n int64) error
}

func (lim *Limits) reserve(n int64) *Rejection {
	if lim.Reserve == nil {
		return nil
	}
	if err := lim.Reserve(n); err != nil {
		return refuse(kerr.NotLeaderForPartition, "no memory to check the batch: %s", err)
	}
	return nil
}

// Rejection says why a batch is refused, with the error of a broker.
type Rejection struct {
	Code    int16       // Kafka error code
	Reason  string      // for the response and the log; contains no payload
	Records []BadRecord // nil if the whole batch is at fault
}

// BadRecord is a record that caused its batch to be rejected.
type BadRecord struct {
	Index  int32 // its place in the batch
	Reason string
}

// MaxBadRecords limits how many records a response names: a small batch may contain
// millions.
const MaxBadRecords = 10_000

// Error returns Kafka's error and the reason.
func (r *Rejection) Error() string {
	if len(r.Records) == 0 {
		return fmt.Sprintf("%s: %s", kerr.ErrorForCode(r.Code), r.Reason)
	}
	return fmt.Sprintf("%s: record %d: %s", kerr.ErrorForCode(r.Code), r.Records[0].Index, r.Reason)
}

// Unwrap returns the kerr error of the code, for errors.Is.
func (r *Rejection) Unwrap() error { return kerr.ErrorForCode(r.Code) }

func refuse(err *kerr.Error, format string, args ...any) *Rejection {
	return &Rejection{Code: err.Code, Reason: fmt.Sprintf(format, args...)}
}

// CheckProduce checks the records field of one partition of a Produce request. It checks
// everything that a broker might refuse or rewrite, so that every broker appends the result
// unchanged. It returns the one batch, which aliases records, or a rewritten batch if the
// topic's settings or the client's mistakes require it, or a rejection. The checks have the
// order of the broker's (ProduceRequest.validateRecords,
// UnifiedLog.analyzeAndValidateRecords, LogValidator). CheckProduce writes to records only
// if Repair or AppendTimeMs is set.
//
// Compressed records are decompressed as a stream and not kept.
func CheckProduce(records []byte, lim Limits) (Batch, *Rejection) {
	p, rejection := CheckPart(records, &lim)
	return p.Batch, rejection
}

// CheckPart is CheckProduce for a batch that may be merged.
func CheckPart(records []byte, lim *Limits) (Part, *Rejection) {
	b, rejection := checkFrame(records)
	if rejection != nil {
		return Part{}, rejection
	}
	if rejection := checkBatchHeader(b, *lim); rejection != nil {
		return Part{}, rejection
	}
	stored, _ := lim.storedCodec(b)
	mustRewrite := stored != b.Codec() ||
		lim.AppendTimeMs != 0 && b.BaseTimestamp() != b.MaxTimestamp()
	if !mustRewrite {
		found, rejection := checkAsSent(b, lim)
		if rejection != nil {
			return Part{}, rejection
		}
		if !found.mustRewrite && (!found.timesDiffer || lim.AppendTimeMs == 0) {
			return correctHeader(b, lim, found)
		}
		if found.mustRewrite && !lim.Repair {
			return Part{}, refuse(kerr.InvalidRecord, "offset deltas are not consecutive, or bytes follow the compressed records")
		}
	}
	need := inflateMemory(b.Codec(), b[BatchHeaderLen:]) + deflateMemory(lim.storedCodec(b)) + int64(lim.maxStoredBytes())
	if rejection := lim.reserve(need); rejection != nil {
		return Part{}, rejection
	}
	made, rejection := rewriteBatch(b, lim)
	left := lim.reserve(int64(len(made.Batch)))
	if rejection == nil {
		rejection = left
	}
	if rejection != nil {
		return Part{}, rejection
	}
	return made, nil
}

// checkAsSent checks the records of a batch that needs no other codec or timestamps.
func checkAsSent(b Batch, lim *Limits) (recordsFound, *Rejection) {
	need := inflateMemory(b.Codec(), b[BatchHeaderLen:])
	if need == 0 {
		return checkRecords(b, lim, nil)
	}
	if rejection := lim.reserve(need); rejection != nil {
		return recordsFound{}, rejection
	}
	found, rejection := checkRecords(b, lim, nil)
	left := lim.reserve(0)
	if rejection == nil {
		rejection = left
	}
	return found, rejection
}

// correctHeader corrects the header of a batch whose records stay unchanged.
func correctHeader(b Batch, lim *Limits, found recordsFound) (Part, *Rejection) {
	head := storedHeader(b, lim, found.newest)
	if bytes.Equal(head[:], b[offAttributes:offProducerID]) {
		return lim.Part(b, found.bytes), nil
	}
	if !lim.Repair && lim.AppendTimeMs == 0 {
		return Part{}, refuse(kerr.InvalidRecord, "attributes %#x and max timestamp %d, of the records it is %d", uint16(b.Attributes()), b.MaxTimestamp(), found.newest)
	}
	b.patch(offAttributes, head[:])
	return lim.Part(b, found.bytes), nil
}

// checkFrame returns the only batch in records.
func checkFrame(records []byte) (Batch, *Rejection) {
	if len(records) == 0 {
		return nil, refuse(kerr.InvalidRecord, "no record batch")
	}
	// In every format the magic has the same position, and formats 0 and 1 have shorter
	// headers.
	if len(records) <= offMagic {
		return nil, refuse(kerr.InvalidRecord, "%d bytes are not a record batch", len(records))
	}
	if magic := int8(records[offMagic]); magic != 2 {
		return nil, refuse(kerr.InvalidRecord, "record batch has magic %d, only 2 is accepted", magic)
	}
	length := int32(binary.BigEndian.Uint32(records[offLength:]))
	if length < BatchHeaderLen-batchPrefixLen {
		return nil, refuse(kerr.CorruptMessage, "record batch length %d is below that of a header", length)
	}
	b, rest, err := ParseBatch(records)
	if err != nil {
		return nil, refuse(kerr.InvalidRecord, "record batch of length %d is cut off after %d bytes", length, len(records))
	}
	if len(rest) > 0 {
		return nil, refuse(kerr.InvalidRecord, "more than one record batch for one partition")
	}
	return b, nil
}

func checkBatchHeader(b Batch, lim Limits) *Rejection {
	if b.Codec() == codecZstd && lim.ProduceVersion != 0 && lim.ProduceVersion < 7 {
		return refuse(kerr.UnsupportedCompressionType, "zstd needs Produce version 7, this is %d", lim.ProduceVersion)
	}
	if b.BaseOffset() != 0 {
		return refuse(kerr.InvalidRecord, "base offset is %d, must be 0", b.BaseOffset())
	}
	if lim.MaxBatchBytes > 0 && len(b) > lim.MaxBatchBytes {
		return refuse(kerr.MessageTooLarge, "record batch has %d bytes, limit %d", len(b), lim.MaxBatchBytes)
	}
	if !b.ChecksumOK() {
		return refuse(kerr.CorruptMessage, "checksum does not match")
	}
	if n := b.Count(); n <= 0 || int64(b.LastOffsetDelta())+1 != int64(n) {
		return refuse(kerr.InvalidRecord, "record count %d with last offset delta %d", n, b.LastOffsetDelta())
	}
	return checkAttributes(b, lim)
}

func checkAttributes(b Batch, lim Limits) *Rejection {
	switch {
	case b.IsControl():
		return refuse(kerr.InvalidRecord, "clients cannot write control batches")
	case b.TimestampTypeAppend() && (lim.AppendTimeMs != 0 || b.MaxTimestamp() == -1):
		// Kafka refuses it if the leader sets the timestamps, or if the batch has none
		// (LogValidator.validateTimestamp). Otherwise Kafka uses the records' own
		// timestamps.
		return refuse(kerr.InvalidTimestamp, "clients cannot write batches of timestamp type LogAppendTime here")
	case b.IsTransactional() && !lim.InTransaction:
		// Kafka's error for a transactional batch in a request without a transaction
		// (KafkaApis.handleProduceRequest). Clients do not retry it.
		return refuse(kerr.TransactionalIDAuthorizationFailed, "a transactional batch needs a transactional id")
	case b.IsTransactional() && b.ProducerID() < 0:
		return refuse(kerr.InvalidRecord, "a transactional batch needs a producer id")
	case b.Codec() > codecZstd:
		return refuse(kerr.UnsupportedCompressionType, "unknown compression codec %d", b.Codec())
	case b.ProducerID() >= 0 && (b.ProducerEpoch() < 0 || b.BaseSequence() < 0):
		return refuse(kerr.InvalidRecord, "producer id with epoch %d and base sequence %d", b.ProducerEpoch(), b.BaseSequence())
	}
	return nil
}

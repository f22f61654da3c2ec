package repair

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/codec"
	"lockstep/internal/broker"
)

// Messages between nodes for copying a partition. Numbers are big-endian.
//
//	request   version 1 | topic id 8 | partition 4 | from offset 8 | max bytes 4
//	response  version 1 | status 1 | log start 8 | log end 8 | batches
//
// If the partition has had transactions, the response has version 2, which every member of a cluster with transactions supports.
// These fields then precede the batches:
//
//	stable offset 8 | the batches are below it 1 | aborted batches 4 | the base offset of each 8
const (
	transactionsVersion = 2
	txnStatusesLen      = 13

	copyVersion     = 1
	copyRequestLen  = 25
	copyResponseLen = 18

	// copyBytes is the usual size of a response, unless a single batch is larger.
	copyBytes = 1 << 20
)

// errCopyMessage is returned for a message that this build cannot read.
var errCopyMessage = errors.New("malformed message about a copy")

// copyStatus is the status of a response.
type copyStatus uint8

const (
	copyOK         copyStatus = iota
	copyNotReady              // the peer does not serve the partition now
	copyBelowStart            // the offset is below the peer's log start
	copyUnknown               // the peer does not have the partition
	copyGaps                  // like copyOK, but the log is compacted; see responseStatus
	copyLost                  // like copyOK, but with gaps of accepted data loss
)

// hasGaps reports whether the status is that of a served log that may have gaps.
func (s copyStatus) hasGaps() bool { return s == copyGaps || s == copyLost }

// copyRequest asks for batches from an offset on.
type copyRequest struct {
	tp   fsm.TP
	from int64
	max  int32
}

func (r copyRequest) encode() []byte {
	b := make([]byte, 0, copyRequestLen)
	b = append(b, copyVersion)
	b = binary.BigEndian.AppendUint64(b, r.tp.Topic)
	b = binary.BigEndian.AppendUint32(b, uint32(r.tp.Partition))
	b = binary.BigEndian.AppendUint64(b, uint64(r.from))
	return binary.BigEndian.AppendUint32(b, uint32(r.max))
}

func decodeCopyRequest(b []byte) (copyRequest, error) {
	if len(b) != copyRequestLen || b[0] != copyVersion {
		return copyRequest{}, fmt.Errorf("%w: a request of %d bytes", errCopyMessage, len(b))
	}
	r := copyRequest{
		tp:   fsm.TP{Topic: binary.BigEndian.Uint64(b[1:]), Partition: int32(binary.BigEndian.Uint32(b[9:]))},
		from: int64(binary.BigEndian.Uint64(b[13:])),
		max:  int32(binary.BigEndian.Uint32(b[21:])),
	}
	if r.tp.Partition < 0 || r.from < 0 || r.max < 1 {
		return copyRequest{}, fmt.Errorf("%w: a request for %d bytes of %s from offset %d", errCopyMessage, r.max, r.tp, r.from)
	}
	return r, nil
}

// copyResponse carries the batches of a peer's broker from the requested offset on, whole and as stored. The peer has compared its
// log between start and end with the committed log, and sends nothing beyond end.
type copyResponse struct {
	status     copyStatus
	start, end int64
	batches    []byte

	transactions bool               // the log has had transactions
	txnStatuses  broker.TxnStatuses // set only with transactions
}

func (r copyResponse) encode() []byte {
	b := make([]byte, 0, copyResponseLen)
	b = append(b, copyVersion, byte(r.status))
	b = binary.BigEndian.AppendUint64(b, uint64(r.start))
	b = binary.BigEndian.AppendUint64(b, uint64(r.end))
	if r.transactions {
		b[0] = transactionsVersion
		b = appendTxnStatuses(b, &r.txnStatuses)
	}
	return bytes.Join([][]byte{b, r.batches}, nil) // unlike make, Join does not zero the buffer
}

func appendTxnStatuses(b []byte, f *broker.TxnStatuses) []byte {
	b = append(binary.BigEndian.AppendUint64(b, uint64(f.Stable)), codec.Flag(f.Decided))
	b = binary.BigEndian.AppendUint32(b, uint32(len(f.Aborted)))
	for _, base := range f.Aborted {
		b = binary.BigEndian.AppendUint64(b, uint64(base))
	}
	return b
}

func decodeTxnStatuses(b []byte) (f broker.TxnStatuses, rest []byte, ok bool) {
	if len(b) < txnStatusesLen || b[8] > 1 {
		return f, nil, false
	}
	f.Stable = int64(binary.BigEndian.Uint64(b))
	f.Decided = b[8] == 1
	n := binary.BigEndian.Uint32(b[9:])
	rest = b[txnStatusesLen:]
	if int64(n) > int64(len(rest)/8) {
		return f, nil, false
	}
	for range n {
		f.Aborted = append(f.Aborted, int64(binary.BigEndian.Uint64(rest)))
		rest = rest[8:]
	}
	return f, rest, f.Stable >= 0 && slices.IsSorted(f.Aborted)
}

// decodeCopyResponse returns a response that aliases b.
func decodeCopyResponse(b []byte) (copyResponse, error) {
	if len(b) < copyResponseLen || b[0] != copyVersion && b[0] != transactionsVersion || copyStatus(b[1]) > copyLost {
		return copyResponse{}, fmt.Errorf("%w: a response of %d bytes", errCopyMessage, len(b))
	}
	a := copyResponse{
		status:  copyStatus(b[1]),
		start:   int64(binary.BigEndian.Uint64(b[2:])),
		end:     int64(binary.BigEndian.Uint64(b[10:])),
		batches: b[copyResponseLen:],
	}
	ok := true
	a.transactions = b[0] == transactionsVersion
	if a.transactions {
		a.txnStatuses, a.batches, ok = decodeTxnStatuses(a.batches)
	}
	validRange := a.start >= 0 && a.end >= a.start
	mayHaveBatches := a.status == copyOK || a.status.hasGaps()
	if !ok || !validRange || len(a.batches) > 0 && !mayHaveBatches {
		return copyResponse{}, fmt.Errorf("%w: a response for offsets %d to %d with %d bytes", errCopyMessage, a.start, a.end, len(a.batches))
	}
	return a, nil
}

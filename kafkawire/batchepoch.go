package kafkawire

import "math"

// BatchEpochs sets the leader epoch of every batch in a partition's records to one value, piece by
// piece. The checksum does not cover that field.
//
// Each broker writes its own epoch there, and raises it at every restart. Clients order
// positions by epoch first. After a failover to a broker with a lower epoch, librdkafka would
// take newer records for older ones and commit no more offsets; so would franz-go with
// AutoCommitMarks. The value is not −1, because running consumers have seen 0 from older builds. For an
// adopted partition it is the epoch that its broker had.
type BatchEpochs struct {
	at     int    // position in the current batch's header
	length uint32 // of that batch, as far as it was read
	ahead  int64  // bytes before the next batch
	epoch  int32
}

// SetEpochs sets the leader epoch of every batch; −1 stands for none.
func SetEpochs(records []byte, epoch int32) { fillEpochs(records, epoch) }

// clearEpochs patches the first piece of records.
func clearEpochs(first []byte) BatchEpochs { return fillEpochs(first, 0) }

// fillEpochs leaves older formats than batches alone: they have their checksum in that place.
func fillEpochs(first []byte, epoch int32) BatchEpochs {
	e := BatchEpochs{epoch: epoch}
	if len(first) <= offMagic || first[offMagic] != 2 {
		e.ahead = math.MaxInt64
	}
	e.Clear(first)
	return e
}

// Clear patches the next piece in place.
func (e *BatchEpochs) Clear(piece []byte) {
	for {
		n := min(e.ahead, int64(len(piece)))
		e.ahead -= n
		if piece = piece[n:]; len(piece) == 0 {
			return
		}
		if e.at < offLeaderEpoch {
			e.length = e.length<<8 | uint32(piece[0]) // the base offset is shifted out
		} else {
			piece[0] = byte(e.epoch >> (8 * (offMagic - 1 - e.at)))
		}
		piece = piece[1:]
		if e.at++; e.at == offMagic {
			e.at, e.ahead = 0, max(int64(e.length)-(offMagic-offLeaderEpoch), 0)
		}
	}
}

// Skip steps over the next n bytes if they need no change, and reports whether it did.
func (e *BatchEpochs) Skip(n int64) bool {
	if n > e.ahead {
		return false
	}
	e.ahead -= n
	return true
}

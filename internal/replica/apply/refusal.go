package apply

import (
	"errors"
	"fmt"

	"lockstep/internal/replica/apply/backlog"
)

var (
	// errReattach asks for another attach.
	errReattach = errors.New("attach again")
	// errConnectionLost is a lost connection. The broker may come back without the batches that
	// it had not flushed.
	errConnectionLost = errors.New("connection to the broker lost")
)

// appendError is an error code that the broker answered to an append.
type appendError struct {
	code          int16
	message       string
	ofTransaction bool
}

func (r *appendError) Error() string {
	s := fmt.Sprintf("the broker refused an append with error %d %s", r.code, r.message)
	if r.ofTransaction && r.verifies() {
		s += "; it seems to verify transactions, and the node turns that off: if this stays, run lockstep doctor on this node"
	}
	return s
}

// verifies reports whether a broker with transaction.partition.verification.enable answers so. That
// says nothing against the batch.
func (r *appendError) verifies() bool {
	switch r.code {
	case 19, 48, 49, 120: // not enough replicas, transaction's state, producer id mapping, abortable
		return true
	}
	return false
}

// maxUnexplained is how often in a row, over about four seconds, the broker may answer
// UNKNOWN_SERVER_ERROR for one batch before the refusal counts as permanent. Kafka answers so
// if it cannot decompress the records, and for any other exception.
const maxUnexplained = 10

// permanent reports whether the refusal is about the batch or the topic's settings, not about
// the moment.
func (r *appendError) permanent() bool {
	switch r.code {
	case 2, 10, 17, 18, 32, 43, 76, 87: // corrupt, too large, invalid topic, list too large, timestamp, format, codec, invalid record
		return true
	}
	return false
}

// unexplained reports whether the broker gave no reason.
func (r *appendError) unexplained() bool { return r.code == codeUnknownServerError }

const codeUnknownServerError = -1 // UNKNOWN_SERVER_ERROR

func (r *appendError) badSequence() bool { return r.code == 45 || r.code == 46 || r.code == 47 }

// failureStreak counts failures without a reason in a row, at one batch.
type failureStreak struct {
	index uint64
	base  int64
	times int
}

// isPermanent counts the refusal of a batch, and reports whether it is permanent.
func (s *failureStreak) isPermanent(ref *appendError, it *backlog.Item) bool {
	if !ref.unexplained() {
		*s = failureStreak{}
		return ref.permanent()
	}
	if s.index != it.Index || s.base != it.Base {
		*s = failureStreak{index: it.Index, base: it.Base}
	}
	s.times++
	return s.times >= maxUnexplained
}

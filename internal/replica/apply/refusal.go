package apply

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/sys/advice"
)

var (
	// errReconnect makes a lane reconnect, and so compare the broker's log again.
	errReconnect = errors.New("reconnect")
	// errTopicRecreated ends an attempt whose permit was revoked.
	errTopicRecreated = fmt.Errorf("the topic is being created again on the broker: %w", errReconnect)
	// errConnectionLost is a lost connection. The broker may come back without the batches that
	// it had not flushed.
	errConnectionLost = errors.New("connection to the broker lost")
)

// appendError is the error code in the broker's response to an append.
type appendError struct {
	code          int16
	message       string
	ofTransaction bool
}

func (e *appendError) Error() string {
	s := fmt.Sprintf("the broker refused an append with error %s %s", codeAndName(e.code), advice.Defuse(e.message))
	if e.ofTransaction && broker.Verifies(e.code) {
		s += "; the broker seems to verify transactions, which the node turns off" +
			advice.Next + "if the error persists, run lockstep doctor on that machine"
	}
	return s
}

// maxUnexplained is how often in a row, over about four seconds, the broker may return UNKNOWN_SERVER_ERROR for one
// batch before the refusal counts as permanent. Kafka returns it if it cannot decompress the records, and for any other
// exception.
const maxUnexplained = 10

// permanent reports whether the batch or the topic's settings are the cause, so that a retry would fail too.
func (e *appendError) permanent() bool {
	switch e.code {
	case kerr.CorruptMessage.Code, kerr.MessageTooLarge.Code, kerr.InvalidTopicException.Code,
		kerr.RecordListTooLarge.Code, kerr.InvalidTimestamp.Code, kerr.UnsupportedForMessageFormat.Code,
		kerr.UnsupportedCompressionType.Code, kerr.InvalidRecord.Code:
		return true
	}
	return false
}

func (e *appendError) unexplained() bool { return e.code == kerr.UnknownServerError.Code }

func (e *appendError) badSequence() bool {
	return e.code == kerr.OutOfOrderSequenceNumber.Code || e.code == kerr.DuplicateSequenceNumber.Code ||
		e.code == kerr.InvalidProducerEpoch.Code
}

// failureStreak counts consecutive UNKNOWN_SERVER_ERROR responses for one batch.
type failureStreak struct {
	index uint64
	base  int64
	times int
}

// isPermanent records that the broker rejected a batch, and reports whether it is permanent.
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

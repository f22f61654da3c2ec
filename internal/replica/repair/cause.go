package repair

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/internal/sys/advice"
)

// Cause is why a replica is quarantined. It is a metric label. The reason that operators read begins with the
// cause and a colon.
type Cause string

// The causes.
const (
	CauseBaseOffset Cause = "base-offset"   // the broker put a batch at another offset than was committed
	CauseForeign    Cause = "foreign-write" // another program writes to the broker
	CauseCorrupt    Cause = "corrupt"       // a batch has a wrong checksum or is unreadable
	CauseDivergent  Cause = "divergent"     // the broker's log differs from the committed log
	CauseRefused    Cause = "refused"       // only this broker refuses a batch
	CauseTooLong    Cause = "too-long"      // the broker's log is longer than the committed log
	CauseOutdated   Cause = "outdated"      // the broker missed a tombstone or a marker, which the others have removed
	CauseGivenUp    Cause = "given-up"      // the broker has records whose loss was accepted, and which the other brokers do not have
)

// Causes lists every cause.
func Causes() []Cause {
	return []Cause{CauseBaseOffset, CauseForeign, CauseCorrupt, CauseDivergent, CauseRefused, CauseTooLong, CauseOutdated, CauseGivenUp}
}

// Reasonf returns a reason that begins with its cause.
func (c Cause) Reasonf(format string, args ...any) string {
	return string(c) + ": " + fmt.Sprintf(format, args...)
}

// CauseOf returns the cause that a reason begins with. The default is CauseDivergent.
func CauseOf(reason string) Cause {
	word, _, _ := strings.Cut(reason, ": ")
	if c := Cause(word); slices.Contains(Causes(), c) {
		return c
	}
	return CauseDivergent
}

// StepOf returns the next step that a quarantine's reason recommends, or "" if there is none. It parses only reasons of
// CauseForeign, because other reasons may quote a record's key, which could look like advice.
func StepOf(reason string) string {
	if CauseOf(reason) != CauseForeign {
		return ""
	}
	_, next := advice.Split(reason)
	return next
}

// QuarantineError means that the local broker's copy of a partition is wrong, so that the
// partition must be quarantined.
type QuarantineError struct{ Reason string }

// Error implements error.
func (e *QuarantineError) Error() string { return e.Reason }

// Errorf returns the error that quarantines a partition because of c.
func (c Cause) Errorf(format string, args ...any) error {
	return &QuarantineError{c.Reasonf(format, args...)}
}

// Quarantinef returns the error that quarantines a partition for a reason without a cause.
func Quarantinef(format string, args ...any) error {
	return &QuarantineError{fmt.Sprintf(format, args...)}
}

package broker

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/sys/advice"
)

var (
	// ErrConnLost is returned when the connection was lost after a request was sent.
	// The outcome is unknown: the broker still executes a Produce that it has read
	// from a closed connection.
	ErrConnLost = errors.New("broker connection lost, outcome unknown")
	// ErrNotSent is returned when no byte of the request was sent. The broker has not
	// executed it.
	ErrNotSent = errors.New("not sent to the broker")
	// ErrClosed is returned when the object was closed by its owner.
	ErrClosed = errors.New("broker client closed")
	// ErrUnreachable is returned when no connection could be made.
	ErrUnreachable = errors.New("broker unreachable")
	// ErrUnsupported is returned when the broker lacks an API, or every version of it
	// that this package can use.
	ErrUnsupported = errors.New("broker does not support a needed API")
	// ErrMalformed is returned when the broker's response violates the protocol.
	ErrMalformed = errors.New("malformed response from the broker")
	// ErrNoBatch is returned when the log holds no batch at the requested offset.
	ErrNoBatch = errors.New("no batch at that offset")
	// ErrNoTopic is returned when the broker has no such topic or partition.
	ErrNoTopic = errors.New("no such topic or partition on the broker")
	// ErrPolicy is returned when the topic's cleanup.policy forbids the request.
	ErrPolicy = errors.New("the topic's cleanup.policy does not allow it")
)

// CodeError is an error code that the broker returned. With errors.Is it matches ErrNoTopic
// if the code means that.
type CodeError struct {
	Code    int16
	Message string // the broker's error message, may be empty
}

// Error names the code as Kafka does.
func (e *CodeError) Error() string {
	name := fmt.Sprintf("error code %d", e.Code)
	if ke := kerr.TypedErrorForCode(e.Code); ke != nil && ke.Code == e.Code {
		name = ke.Message
	}
	switch {
	case e.Message == "":
		return "broker returned " + name
	case e == errKeptOffsets: // this package has worded it
		return "broker returned " + name + ": " + e.Message
	}
	return "broker returned " + name + ": " + advice.Defuse(e.Message)
}

// Is makes UNKNOWN_TOPIC_OR_PARTITION match ErrNoTopic.
func (e *CodeError) Is(target error) bool {
	return target == ErrNoTopic && e.Code == kerr.UnknownTopicOrPartition.Code
}

// Retriable reports whether Kafka calls the code transient. A starting broker returns such
// codes, for example LEADER_NOT_AVAILABLE.
func (e *CodeError) Retriable() bool {
	ke := kerr.TypedErrorForCode(e.Code)
	return ke != nil && ke.Retriable
}

// HasCode reports whether the broker returned one of these codes.
func HasCode(err error, codes ...*kerr.Error) bool {
	e, ok := errors.AsType[*CodeError](err)
	return ok && slices.ContainsFunc(codes, func(c *kerr.Error) bool { return c.Code == e.Code })
}

// IsPermanent reports whether the same request would fail again.
func IsPermanent(err error) bool {
	code, ok := errors.AsType[*CodeError](err)
	return ok && !code.Retriable() || errors.Is(err, ErrMalformed) || errors.Is(err, ErrUnsupported)
}

// codeError returns nil for code 0.
func codeError(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	e := &CodeError{Code: code}
	if message != nil {
		e.Message = *message
	}
	return e
}

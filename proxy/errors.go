package proxy

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
)

// KafkaError is a failure with the code that clients get.
type KafkaError struct {
	Code    int16
	Message string
}

// Error leaves out the code, which means nothing to an operator whose command is refused.
func (e *KafkaError) Error() string {
	if e.Message == "" {
		return fmt.Sprintf("kafka error %d", e.Code)
	}
	return e.Message
}

// Errorf returns an error with the code of one of Kafka's.
func Errorf(err *kerr.Error, format string, args ...any) *KafkaError {
	return &KafkaError{Code: err.Code, Message: fmt.Sprintf(format, args...)}
}

// AsKafkaError converts an error to one for clients; nil stays nil. Any error but a *KafkaError means that the node failed
// (shutdown, deadline), and becomes REQUEST_TIMED_OUT: the outcome is unknown.
func AsKafkaError(err error) *KafkaError {
	var e *KafkaError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &e):
		return e
	case errors.Is(err, context.DeadlineExceeded):
		return Errorf(kerr.RequestTimedOut, "the request timed out; its outcome is unknown")
	}
	return Errorf(kerr.RequestTimedOut, "the node could not finish the request; its outcome is unknown")
}

// Wire returns the error code and message for a response; nil is code 0.
func (e *KafkaError) Wire() (int16, *string) {
	if e == nil {
		return 0, nil
	}
	return e.Code, kafkawire.Message(e.Message)
}

// ReadError is the inverse of Wire.
func ReadError(code int16, message *string) *KafkaError {
	switch {
	case code == 0:
		return nil
	case message != nil:
		return &KafkaError{Code: code, Message: *message}
	}
	return &KafkaError{Code: code, Message: kerr.TypedErrorForCode(code).Description}
}

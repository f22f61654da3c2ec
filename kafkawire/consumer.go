package kafkawire

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The layouts of the classic consumer protocol's subscription and assignment, in the notation of requestShapes (shape.go).
var (
	subscriptionShape = (&shapeParser{text: "2 (s) b [s (4)]@1 4@2 s@3"}).fields(0)
	assignmentShape   = (&shapeParser{text: "2 [s (4)] b"}).fields(0)
)

// ConsumerVersion returns the version of a subscription or an assignment. As in Kafka, later ones are read as 3.
func ConsumerVersion(b []byte) int16 {
	if len(b) < 2 {
		return 0
	}
	return min(int16(binary.BigEndian.Uint16(b)), 3)
}

func readConsumer(b []byte, shape []field, into interface{ ReadFrom([]byte) error }) error {
	w := shapeWalk{buf: b, version: ConsumerVersion(b)}
	w.fields(shape, false)
	if w.version < 0 || w.err != nil || into.ReadFrom(b) != nil {
		return fmt.Errorf("read %T: %w", into, ErrMalformed)
	}
	return nil
}

// ReadSubscription reads a consumer's metadata of a protocol.
func ReadSubscription(b []byte) (*kmsg.ConsumerMemberMetadata, error) {
	s := new(kmsg.ConsumerMemberMetadata)
	return s, readConsumer(b, subscriptionShape, s)
}

// ReadAssignment reads a consumer's assignment. Empty input is an empty assignment.
func ReadAssignment(b []byte) (*kmsg.ConsumerMemberAssignment, error) {
	a := new(kmsg.ConsumerMemberAssignment)
	if len(b) == 0 {
		return a, nil
	}
	return a, readConsumer(b, assignmentShape, a)
}

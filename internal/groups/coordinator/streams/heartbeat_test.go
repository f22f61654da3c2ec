package streams

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka Streams 4.4 may report the offsets of its state stores.
func TestTaskOffsetsAreAccepted(t *testing.T) {
	req := joinWith(part("0", "t3", "", "c3", false))
	req.TaskOffsets = []kmsg.TaskOffset{{SubtopologyID: "0", Offset: 7}}
	req.TaskEndOffsets = req.TaskOffsets

	if _, refused := ParseHeartbeat(req); refused != nil {
		t.Error(refused)
	}
}

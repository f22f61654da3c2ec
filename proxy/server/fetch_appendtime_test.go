package server

import (
	"encoding/binary"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Kafka's cleaner drops the leader's mark with a batch's last record here.
func TestAppendTimeOutlivesCompaction(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("stamped", 1, map[string]string{"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"})
	f.createTopic("plain", 1, map[string]string{"cleanup.policy": "compact"})
	cleaned, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: 5000, Payload: []byte("\x02k\x02v\x00")}}, -1, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	binary.BigEndian.PutUint32(cleaned[23:], 1) // the last offset delta
	f.brokerShows(partitionWith(2, 2, sealBatch(cleaned)))
	c := f.dial()
	for _, names := range [][]string{{"stamped"}, {"plain", "stamped"}, {"stamped", "unknown", "plain"}} {
		req := readCommitted(fetchOf(0, each(names, func(name string) fetchPart { return fetchPart{name: name} })...))
		for key, p := range fetched(do[*kmsg.FetchResponse](c, 12, req)) {
			if key.topic == "unknown" {
				continue
			}
			b, _, err := kafkawire.ParseBatch(p.RecordBatches)
			if err != nil || b.TimestampTypeAppend() != (key.topic == "stamped") || !b.ChecksumOK() {
				t.Errorf("%s of %v: %x, %v", key.topic, names, p.RecordBatches, err)
			}
		}
	}
}

package server

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
	"lockstep/proxy/memory"
)

// dialAs connects, and asks for the versions as a client library does.
func (f *fixture) dialAs(version int16, software string) *rawClient {
	c := f.dial()
	do[*kmsg.ApiVersionsResponse](c, version, &kmsg.ApiVersionsRequest{ClientSoftwareName: software, ClientSoftwareVersion: "1"})
	return c
}

// Java 2.3 to 2.6 see no leader epoch in batches, as they see none in Metadata. Others see 0.
func TestOldJavaSeesNoLeaderEpochs(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.fill("orders", 0, strings.Repeat("x", memory.MinFetch)) // large enough to be passed on while it comes
	f.fill("orders", 0, "y")
	for _, c := range []struct {
		software           string
		apiVersions, fetch int16
		epoch              int32
	}{{"", 2, 11, -1}, {"apache-kafka-java", 3, 11, -1}, {"apache-kafka-java", 3, 12, 0}, {"librdkafka", 3, 11, 0}, {"", 0, 11, 0}} {
		conn := f.dialAs(c.apiVersions, c.software)
		for _, parts := range [][]fetchPart{{{name: "orders"}}, {{name: "orders"}, {name: "unknown"}}} {
			records := fetched(do[*kmsg.FetchResponse](conn, c.fetch, fetchOf(0, parts...)))[partitionKey{"orders", 0}].RecordBatches
			for range 2 {
				b, rest, err := kafkawire.ParseBatch(records)
				if err != nil {
					t.Fatal(err)
				}
				if epoch := int32(binary.BigEndian.Uint32(b[12:])); epoch != c.epoch || !b.ChecksumOK() {
					t.Errorf("%+v, %d partitions: epoch %d, checksum right: %v", c, len(parts), epoch, b.ChecksumOK())
				}
				records = rest
			}
		}
	}
}

// What a Fetch may bring does not depend on connections that do nothing, or that have closed.
func TestIdleConnectionsDoNotShrinkFetches(t *testing.T) {
	f, b := newHandFixture(t)
	fetch := func(c *rawClient) (allowed uint32, answer func()) {
		req := oneFetch(12)
		req.MaxBytes = 50 << 20
		corr := c.send(req)
		up := b.next()
		frame, err := wiretest.ReadResponseFrame(up, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		h, body, _ := kafkawire.ParseRequestHeader(frame)
		return binary.BigEndian.Uint32(body[12:]), func() {
			raw, _ := fetchAnswer(12, uint32(h.CorrelationID), 100)
			if _, err := up.Write(raw); err != nil {
				t.Fatal(err)
			}
			receive[*kmsg.FetchResponse](c, corr, req)
			c.alive() // the writer is done with the Fetch
		}
	}
	alone, answer := fetch(f.dial())
	gone := f.dial()
	if beside, _ := fetch(gone); beside >= alone {
		t.Errorf("beside a Fetch that waits: %d bytes, alone %d", beside, alone)
	}
	gone.nc.Close()
	eventually(t, "the connection to end", func() bool { return len(f.srv.snapshot()) == 1 })
	answer()
	for range 50 {
		f.dial().alive()
	}
	if crowded, _ := fetch(f.dial()); crowded != alone {
		t.Errorf("beside idle connections: %d bytes, alone %d", crowded, alone)
	}
}

package server

import (
	"encoding/binary"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

// dialAs connects, and asks for the versions as a client library does.
func (f *fixture) dialAs(version int16, software string) *rawClient {
	c := f.dial()
	do[*kmsg.ApiVersionsResponse](c, version, &kmsg.ApiVersionsRequest{ClientSoftwareName: software, ClientSoftwareVersion: "1"})
	return c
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

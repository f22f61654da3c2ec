package server

import (
	"bufio"
	"crypto/tls"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// corked sends all that was written in one piece, at the next read.
type corked struct {
	net.Conn
	held *bufio.Writer
}

func (c corked) Write(b []byte) (int, error) { return c.held.Write(b) }

func (c corked) Read(b []byte) (int, error) {
	if err := c.held.Flush(); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func TestPipelinedRequestsShareAQuorumCheck(t *testing.T) {
	listOffsets, fetch := listOffsetsOf("orders", 0, latestTimestamp), fetchOf(0, fetchPart{name: "orders"})
	listOffsets.Version = 7
	fetch.Version = 12
	produce := produceTo("deleted", 0, batchOf("a"))
	produce.Version = 9

	for _, secure := range []bool{false, true} {
		server, pool := serverTLS(t)
		f := newFixture(t, func(c *Config) {
			c.LinearizableReads = true
			if secure {
				c.Listeners[0].TLS = server
			}
		})
		f.createTopic("orders", 1, nil)
		c := f.dial()
		c.nc = corked{c.nc, bufio.NewWriterSize(c.nc, readBufferBytes)}
		if secure {
			c.nc = tls.Client(c.nc, &tls.Config{RootCAs: pool, ServerName: "127.0.0.1"})
		}

		for _, req := range []kmsg.Request{endOfEpochRequest(1), listOffsets, fetch, produce} {
			for _, requests := range []int{80, 1} { // a request that is sent later needs its own check
				before := f.cluster.checks()
				var sent []int32
				for range requests {
					sent = append(sent, c.send(req))
				}
				for _, id := range sent {
					receive[kmsg.Response](c, id, req)
				}
				// The kernel may deliver the bytes in two pieces.
				if checks := f.cluster.checks() - before; checks < 1 || checks > 2 {
					t.Errorf("TLS %t: %d quorum checks for %d requests of %s", secure, checks, requests, kmsg.NameForKey(req.Key()))
				}
			}
		}
	}
}

func TestPartitionsOutOfRangeShareAQuorumCheck(t *testing.T) {
	const partitions = 5
	f := newFixture(t, nil)
	f.createTopic("orders", partitions, nil)
	var parts []fetchPart
	for p := range int32(partitions) {
		parts = append(parts, fetchPart{name: "orders", partition: p, offset: 100})
	}

	got := fetched(do[*kmsg.FetchResponse](f.dial(), 12, fetchOf(0, parts...)))
	for p := range int32(partitions) {
		if code := got[partitionKey{"orders", p}].ErrorCode; code != kerr.OffsetOutOfRange.Code {
			t.Errorf("partition %d: code %d", p, code)
		}
	}
	if checks := f.cluster.checks(); checks != 1 {
		t.Errorf("%d quorum checks", checks)
	}
}

package examine

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/brokertest"
	"lockstep/internal/testkit/weakbroker"
)

// isWaitTest and isSearchTest recognise the requests of the read tests.
func isWaitTest(req kmsg.Request) bool {
	return req.(*kmsg.FetchRequest).MaxWaitMillis > 0
}

func isSearchTest(req kmsg.Request) bool {
	return req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp >= 0
}

// failRequests closes the connection at each matching request. If err is nil, the request gets no
// response instead.
func failRequests(c *kfake.Cluster, key kmsg.Key, matches func(kmsg.Request) bool, err error) {
	c.ControlKey(int16(key), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if matches(req) {
			return nil, err, true
		}
		return nil, nil, false
	})
}

// Appends need no read test. If one fails three times, the examination goes on to the codecs, and
// keeps what the test before it found.
func TestExamineGoesOnAfterFailedReadTests(t *testing.T) {
	for _, tc := range []struct {
		name    string
		key     kmsg.Key
		matches func(kmsg.Request) bool
		want    broker.ReadDefects
	}{
		{"a Fetch that waits", kmsg.Fetch, isWaitTest, broker.ReadDefects{}},
		{"a search by timestamp", kmsg.ListOffsets, isSearchTest, broker.ReadDefects{WaitsPerPartition: true}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, cfg := simulatedBroker(t, weakbroker.Sequences, weakbroker.WaitsEach, weakbroker.Codecs)
				failRequests(c, tc.key, tc.matches, io.EOF)
				e := New(cfg, ByNode)
				for i := range maxLost - 1 {
					if p, err := e.Examine(brokertest.Context(t)); !errors.Is(err, broker.ErrConnLost) {
						t.Fatalf("examination %d: %+v, %v", i+1, p, err)
					}
				}
				p := mustExamine(t, e)
				if p.AppendMode != broker.Serial || p.ReadDefects != tc.want || !slices.Equal(p.RefusedCodecs, []string{"snappy", "lz4"}) {
					t.Errorf("%+v", p)
				}
			})
		})
	}
}

// A read test that gets no response must leave time for the rest of the examination.
func TestExamineGoesOnAfterUnansweredReadTests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cfg := simulatedBroker(t, weakbroker.Sequences)
		failRequests(c, kmsg.ListOffsets, isSearchTest, nil)
		e := New(cfg, ByNode)
		e.lost = maxLost - 1
		if p := mustExamine(t, e); p.AppendMode != broker.Serial || p.NoTimeSearch {
			t.Errorf("%+v", p)
		}
	})
}

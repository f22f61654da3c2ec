package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// The server may get to a connection with a View that is older than the connection's Fetch.
func TestReplacedViewEndsNoFetch(t *testing.T) {
	f, b := newHandFixture(t)
	c, req := f.dial(), oneFetch(12)
	corr := c.send(req)
	up := b.next()
	frame, _ := fetchAnswer(12, b.asked(up), 10)
	replaced := make(chan struct{})
	close(replaced)
	f.srv.snapshot()[0].Broker.Recheck(&proxy.View{}, replaced)
	if _, err := up.Write(frame); err != nil {
		t.Fatal(err)
	}
	if p := receive[*kmsg.FetchResponse](c, corr, req).Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.RecordBatches) != 10 {
		t.Errorf("error code %d, %d bytes of records", p.ErrorCode, len(p.RecordBatches))
	}
}

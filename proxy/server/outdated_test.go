package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

func TestOutdatedClientsAreNamedOnce(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	messages := (&kmsg.MessageV1{Magic: 1, Value: []byte("v")}).AppendTo(nil)
	for _, id := range []string{"billing", "billing", "two\nlines\x1b" + strings.Repeat("x", 30_000)} {
		for req, version := range map[kmsg.Request]int16{produceTo("orders", 0, messages): 2, fetchOf(0): 3, kmsg.NewPtrListOffsetsRequest(): 0} {
			req.SetVersion(version)
			c := f.dial()
			c.write(kafkawire.AppendRequest(nil, kafkawire.RequestHeader{ClientID: &id}, req))
			c.closed()
		}
	}
	if code := do[*kmsg.ProduceResponse](f.dial(), 3, produceTo("orders", 0, messages)).Topics[0].Partitions[0].ErrorCode; code != kerr.InvalidRecord.Code {
		t.Errorf("message format 1 in a version that is served: code %d", code)
	}
	newer := f.dial()
	req := fetchOf(0)
	req.SetVersion(19)
	newer.send(req)
	newer.closed()

	for _, id := range []string{`"billing"`, `"two\nlines\x1bxx`, `"raw"`} {
		if lines := f.log.lines("upgrade its library", "client-id="+id); len(lines) != 1 || len(lines[0]) > 1000 {
			t.Errorf("client %s is named in %.2000q", id, lines)
		}
	}
	if got := f.scrape()["outdated_requests_total{}"]; got != 10 {
		t.Errorf("%v requests are counted, want 10", got)
	}
}

func TestMadeUpClientIDsFillNothing(t *testing.T) {
	log := new(logBuffer)
	n := newNotices(hclog.New(&hclog.LoggerOptions{Output: log}))
	for i := range 2 * maxNotices {
		n.once("host", fmt.Sprint(i), "event")
	}
	if lines := len(log.lines("event")); len(n.logged) != maxNotices || lines <= maxNotices || lines > maxNotices+10 {
		t.Errorf("%d are remembered, %d logged", len(n.logged), lines)
	}
}

package server

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

func TestDenialsAreLogged(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("payroll", 1, nil)
	f.createTopic("hidden", 1, nil)
	f.judge(map[string]int32{"payroll": rights.Describe})
	f.answer(kmsg.Heartbeat, func(req kmsg.Request) kmsg.Response {
		return client.CodeResponse(req, kerr.GroupAuthorizationFailed.Code)
	})

	c := f.dial()
	for range 2 {
		do[*kmsg.MetadataResponse](c, 9, kmsg.NewPtrMetadataRequest())
		do[*kmsg.DeleteTopicsResponse](c, 1, &kmsg.DeleteTopicsRequest{TopicNames: []string{"payroll"}, TimeoutMillis: 30000})
		do[*kmsg.HeartbeatResponse](c, 0, &kmsg.HeartbeatRequest{Group: "two\nlines\x1b"})
	}
	do[*kmsg.MetadataResponse](c, 9, metadataOf(false, "payroll")) // the earlier handlers have ended

	log := strings.Join(f.log.lines(), "\n")
	for _, want := range []string{`operation=DELETE resource-type=TOPIC resource="payroll" api=DeleteTopics`, `operation=READ resource-type=GROUP resource="two\nlines\x1b"`} {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %s:\n%s", want, log)
		}
	}
	if n := strings.Count(log, "denied a request"); n != 2 {
		t.Errorf("%d denials are logged, want none for a listing or a repetition:\n%s", n, log)
	}
}

func TestDenialsAreLoggedAtABoundedRate(t *testing.T) {
	var l denialLimiter
	now, logged := time.Now(), make(map[int]int)
	total, counted := 0, 0
	for host := range 50 {
		for name := range 50 {
			if suppressed, ok := l.admit(now, deniedClient{host: strconv.Itoa(host)}, rights.Denial{Name: strconv.Itoa(name)}); ok {
				logged[host]++
				total++
				counted += suppressed
			}
		}
	}
	if logged[0] != maxDenialsPerClient || total != maxDenialsPerWindow || len(l.admitted) != len(logged) {
		t.Errorf("logged %v, and %d clients are remembered", logged, len(l.admitted))
	}
	suppressed, ok := l.admit(now.Add(denialWindow), deniedClient{host: "0"}, rights.Denial{Name: "0"})
	if !ok || total+counted+suppressed != 50*50 || len(l.admitted) != 1 {
		t.Errorf("in the next window: %t, with %d denials accounted for", ok, total+counted+suppressed)
	}
}

package server

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/quota"
	"lockstep/kafkawire"
)

func limited(q kafkawire.Quota, rate float64) func(*Config) {
	q.Key = "producer_byte_rate"
	table := quota.NewTable(map[kafkawire.Quota]float64{q: rate})
	return func(c *Config) {
		c.Quotas = func() *quota.Table { return table }
		c.BrokerVersions = func() []kmsg.ApiVersionsResponseApiKey {
			return []kmsg.ApiVersionsResponseApiKey{{ApiKey: int16(kmsg.CreateDelegationToken), MaxVersion: 3}}
		}
	}
}

// A Produce above the quota is served, and names the throttle time. The next request of the
// connection is not read before that is over, and holds no memory meanwhile.
func TestProducerAboveItsQuota(t *testing.T) { simulate(t, producerAboveItsQuota) }

func producerAboveItsQuota(t *testing.T, on network) {
	f := newFixtureOn(t, on, limited(kafkawire.Quota{ClientIs: kafkawire.NameGiven, Client: "raw"}, 10_000))
	f.createTopic("orders", 1, nil)
	c, begin := f.dial(), time.Now()
	first := do[*kmsg.ProduceResponse](c, 9, produceTo("orders", 0, batchOf(strings.Repeat("x", 103_000))))
	wait := time.Duration(first.ThrottleMillis) * time.Millisecond
	if first.Topics[0].Partitions[0].ErrorCode != 0 || wait < 300*time.Millisecond || wait > 400*time.Millisecond {
		t.Fatalf("%+v", first)
	}
	second := do[*kmsg.ProduceResponse](c, 9, produceTo("orders", 0, batchOf(strings.Repeat("x", 900_000))))
	if since := time.Since(begin); since < wait || second.ThrottleMillis < 60_000 {
		t.Fatalf("the next request was answered after %s of %s: %+v", since, wait, second)
	}
	c.send(produceTo("orders", 0, batchOf("muted")))
	f.dial().alive()
	eventually(t, "all memory to be free", func() bool { return f.srv.requests.InUse() == 0 })
	if n := f.producer.appended(); n != 2 {
		t.Errorf("%d batches were appended", n)
	}
}

// The broker's rules make a user's name, and only its known responses tell it.
func TestQuotaOfAUser(t *testing.T) {
	for _, c := range []struct {
		quotaOf, told string
		code          *kerr.Error
		throttled     bool
	}{
		{"alice", "alice", kerr.InvalidPrincipalType, true},
		{"alice", "bob", kerr.InvalidPrincipalType, false},
		{"alice", "alice", kerr.UnknownServerError, false},
		{"ANONYMOUS", "", kerr.UnknownServerError, true}, // it has not logged in
	} {
		stub := newStubBroker(t, brokerKind{})
		stub.principal.Store(&kmsg.CreateDelegationTokenResponse{ErrorCode: c.code.Code, PrincipalType: "User", PrincipalName: c.told})
		f := newFixture(t, func(cfg *Config) {
			limited(kafkawire.Quota{UserIs: kafkawire.NameGiven, User: c.quotaOf}, 1)(cfg)
			cfg.Upstream = stub.addr
		})
		f.createTopic("orders", 1, nil)
		if got := do[*kmsg.ProduceResponse](f.dial(), 9, produceTo("orders", 0, batchOf("a"))); (got.ThrottleMillis > 0) != c.throttled {
			t.Errorf("%+v: throttled for %d ms", c, got.ThrottleMillis)
		}
	}
}

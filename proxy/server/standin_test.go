package server

import (
	"net"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func standingIn(c *Config) { c.Admission.StandsIn = func(net.Addr) bool { return true } }

// A failed login is fatal to a client, and a closed connection is not.
func TestStandInLetsNoKerberosLoginBegin(t *testing.T) {
	f := newFixture(t, standingIn)
	f.answer(kmsg.SASLHandshake, func(req kmsg.Request) kmsg.Response { return req.ResponseKind() })
	do[*kmsg.SASLHandshakeResponse](f.dial(), 1, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})

	c := f.dial()
	c.send(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "GSSAPI"})
	c.closed()
}

func TestStandInTakesOnlyBatchesThatMayComeAgain(t *testing.T) {
	f := newFixture(t, standingIn)
	f.createTopic("orders", 1, nil)
	if got := produceCodes(f.dial(), 0, batchOf("a"), batchOfProducer(0, "b")); !slices.Equal(got, []int16{notLeader, 0}) {
		t.Errorf("without idempotence, and with it: codes %v", got)
	}
}

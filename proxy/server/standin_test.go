package server

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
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

// A client that stayed would meet the address's owner while that catches up.
func TestStandInSendsClientsOnToItsOwnAddress(t *testing.T) {
	simulate(t, func(t *testing.T, on network) {
		f := newFixtureOn(t, on, standingIn)
		f.createTopic("orders", 1, nil)
		c := f.dialAs(3, "kgo")
		codes := func(sequence int32) []int16 {
			return []int16{fetchCodes(c, 1)[0], produceCodes(c, 0, batchOfProducer(sequence, "a"))[0],
				codeOfAnswer(c, &kmsg.HeartbeatRequest{Group: "g"}), codeOfAnswer(c, &kmsg.EndTxnRequest{TransactionalID: "tx"})}
		}

		if got, want := codes(0), []int16{0, 0, kerr.UnknownMemberID.Code, 0}; !slices.Equal(got, want) {
			t.Errorf("at first: codes %v, want %v", got, want)
		}

		<-time.After(5 * time.Second)
		if got, want := codes(1), []int16{notLeader, notLeader, kerr.NotCoordinator.Code, kerr.NotCoordinator.Code}; !slices.Equal(got, want) {
			t.Errorf("after 5 s: codes %v, want %v", got, want)
		}
	})
}

//go:build e2e

package auth

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"lockstep/e2e/harness"
)

// bareSASLOn authenticates as clients did before Kafka 1.0: SaslHandshake in version
// 0, then the mechanism's tokens without Kafka's headers.
func bareSASLOn(ctx context.Context, nc net.Conn, m sasl.Mechanism) error {
	if err := nc.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		return err
	}
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Mechanism = m.Name()
	resp, err := harness.RoundTripOn(nc, handshake)
	if err != nil {
		return fmt.Errorf("SASL handshake: %w", err)
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return fmt.Errorf("SASL handshake: %w", err)
	}
	steps, token, err := m.Authenticate(ctx, "")
	for done := false; err == nil && !done; {
		if _, err := nc.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...)); err != nil {
			return err
		}
		var size [4]byte
		if _, err := io.ReadFull(nc, size[:]); err != nil {
			return fmt.Errorf("the answer to a token: %w", err)
		}
		answer := make([]byte, min(binary.BigEndian.Uint32(size[:]), 1<<20))
		if _, err := io.ReadFull(nc, answer); err != nil {
			return err
		}
		done, token, err = steps.Challenge(answer)
	}
	return err
}

// headless lets clients in that authenticate without headers, over TLS, and again
// before their session ends, and hangs up on those with a wrong password and those
// whose session is over. A broker does the same.
func (s *scramCluster) headless(ctx context.Context) {
	s.t.Helper()
	metadata := func() kmsg.Request {
		req := kmsg.NewPtrMetadataRequest()
		req.SetVersion(1)
		return req
	}
	dial := func(addr string) net.Conn {
		nc, err := (&tls.Dialer{Config: s.tls()}).DialContext(ctx, "tcp", addr)
		if err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { nc.Close() })
		return nc
	}
	for _, who := range []struct {
		name, addr string
		times      int
	}{{"a broker", harness.Loopback(s.clients[1]), 1}, {"a proxy", s.c.Node(1).KafkaAddr(), 2}} {
		nc := dial(who.addr)
		for n := range who.times {
			if n > 0 {
				<-time.After(1100 * time.Millisecond) // a broker lets no client authenticate again within a second
			}
			if err := bareSASLOn(ctx, nc, s.sha512("admin", "admin-512")); err != nil {
				s.t.Fatalf("%s, time %d: %v", who.name, n+1, err)
			}
		}
		last, err := goOn(nc, 3*scramSession, metadata)
		if err != nil || last > scramSession || last < scramSession/2 {
			s.t.Errorf("%s served a client until %s after it had authenticated, sessions are %s: %v", who.name, last, scramSession, err)
		}
		if err := bareSASLOn(ctx, dial(who.addr), s.sha256("admin", "admin-512")); !errors.Is(err, io.EOF) {
			s.t.Errorf("%s: a wrong password: %v, want a closed connection", who.name, err)
		}
	}
}

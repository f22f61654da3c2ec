package server

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/client"
	"lockstep/proxy/memory"
)

// Clients that send SaslHandshake in version 0 (kafka-python to 2.0, sarama to 1.38) have no SaslAuthenticate. The
// mechanism's tokens follow, each in a frame without Kafka's header, and so do the responses, until the exchange is over.
// The broker gets the same tokens in SaslAuthenticate, whose response has the error and the session's lifetime.

// maxToken is the largest token (Kafka: sasl.server.max.receive.size).
const maxToken = 512 << 10

// bareHandshake serves a SaslHandshake of version 0, and reads the tokens that follow.
func (r *request) bareHandshake(req *kmsg.SASLHandshakeRequest) error {
	req.SetVersion(1)
	resp, err := r.AskInternal[*kmsg.SASLHandshakeResponse](r.Context, req)
	if err != nil {
		return r.BrokerFailed(err)
	}
	r.Reply(resp)
	r.c.handshake(req.Mechanism, resp.ErrorCode)
	for over := resp.ErrorCode != 0; !over; {
		if over, err = r.c.takeToken(); err != nil {
			return err
		}
	}
	return nil
}

// takeToken reads one token and responds to it in request order. It reports whether the exchange is over.
func (c *conn) takeToken() (over bool, err error) {
	token, mem, err := c.readToken()
	if err != nil {
		return false, err
	}
	s, err := c.newSlot(int16(kmsg.SASLAuthenticate), 0, len(token), mem)
	if err != nil {
		return false, err
	}
	challenge, over, err := c.passToken(token, s)
	s.finish(0, challenge, nil, err)
	return over, err
}

// readToken reads a token. It cannot use readFrame, because a token may be shorter than the smallest request.
func (c *conn) readToken() ([]byte, *memory.Hold, error) {
	p := &progress{c: c}
	var size [4]byte
	if err := p.fill(size[:]); err != nil {
		return nil, nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxToken {
		return nil, nil, &client.Violation{Reason: "SASL token exceeds the size limit", Err: fmt.Errorf("%d bytes, limit %d", n, maxToken)}
	}
	own, err := c.budget.Acquire(c.Context, int64(n))
	if err != nil {
		return nil, nil, err
	}
	mem := memory.NewHold(nil, memory.Part{Budget: c.budget, Bytes: own})
	token := make([]byte, n)
	if err := p.fill(token); err != nil {
		mem.Release()
		return nil, nil, err
	}
	return token, mem, nil
}

// passToken has the broker verify a token. A refused client gets no response: the exchange has no place for one, and a
// Kafka broker closes the connection, too.
func (c *conn) passToken(token []byte, s *slot) (challenge []byte, over bool, err error) {
	r := c.newRequest(kafkawire.RequestHeader{Key: s.key}, kmsg.NameForKey(s.key), nil, nil, s)
	if err := r.checkSCRAMUser(token); err != nil {
		return nil, false, err
	}
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.SASLAuthBytes = token
	req.SetVersion(c.BrokerVersion(s.key, 1))
	resp, err := r.AskInternal[*kmsg.SASLAuthenticateResponse](c.Context, req)
	if err != nil {
		return nil, false, r.BrokerFailed(err)
	}
	mechanism := c.session.mechanism
	if resp.ErrorCode != 0 {
		reason := kerr.TypedErrorForCode(resp.ErrorCode).Message
		if resp.ErrorMessage != nil {
			reason = *resp.ErrorMessage
		}
		return nil, false, &client.Violation{Reason: "SASL authentication failed", Err: fmt.Errorf("%w: %s: %s", errBareSASLFailed, mechanism, reason)}
	}
	c.session.step(resp)
	over = c.session.login == loginDone
	if over && mechanism == "GSSAPI" { // its last token gets no response (RFC 4752, section 3.2)
		return nil, true, nil
	}
	return append([]byte{}, resp.SASLAuthBytes...), over, nil
}

// errBareSASLFailed is the cause when such a client's authentication fails.
var errBareSASLFailed = errors.New("the client, which authenticates as before Kafka 1.0, is not told why")

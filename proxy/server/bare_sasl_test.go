package server

import (
	"encoding/binary"
	"encoding/hex"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// tokens are what a client sends after SaslHandshake 0, and the broker's responses.
type tokens struct {
	f    *fixture
	mu   sync.Mutex
	seen []string
	say  []string // responses, in order
	code int16    // with the last of them
	ms   int64
}

func newTokens(t *testing.T, edit func(*Config)) *tokens {
	k := &tokens{}
	k.f = newFixture(t, func(cfg *Config) {
		cfg.Listeners[0].SASL = true
		if edit != nil {
			edit(cfg)
		}
	})
	k.f.broker.ControlKey(int16(kmsg.SASLHandshake), func(req kmsg.Request) (kmsg.Response, error, bool) {
		k.f.broker.KeepControl()
		if req.GetVersion() != 1 {
			t.Errorf("the broker is asked in version %d, after which it takes no headers", req.GetVersion())
		}
		resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
		resp.SupportedMechanisms = []string{"PLAIN"}
		if req.(*kmsg.SASLHandshakeRequest).Mechanism == "NO-SUCH" {
			resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		}
		return resp, nil, true
	})
	k.f.broker.ControlKey(int16(kmsg.SASLAuthenticate), func(req kmsg.Request) (kmsg.Response, error, bool) {
		k.f.broker.KeepControl()
		k.mu.Lock()
		defer k.mu.Unlock()
		k.seen = append(k.seen, string(req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes))
		resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		resp.SASLAuthBytes = []byte(k.say[0])
		resp.SessionLifetimeMillis = k.ms
		if k.say = k.say[1:]; len(k.say) == 0 {
			resp.ErrorCode = k.code
		}
		return resp, nil, true
	})
	return k
}

// begin sends the handshake as a client of version 0 does.
func (k *tokens) begin(c *rawClient, mechanism string, code int16, say ...string) {
	k.mu.Lock()
	k.seen, k.say, k.code = nil, say, code
	k.mu.Unlock()
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Mechanism = mechanism
	if resp := do[*kmsg.SASLHandshakeResponse](c, 0, req); resp.ErrorCode != 0 || !slices.Equal(resp.SupportedMechanisms, []string{"PLAIN"}) {
		c.t.Fatalf("handshake: %+v", resp)
	}
}

// token sends one, and returns the response, which has no header either.
func (c *rawClient) token(s string) string {
	c.t.Helper()
	c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(s))), s...))
	var size [4]byte
	if _, err := io.ReadFull(c.nc, size[:]); err != nil {
		c.t.Fatalf("the answer to a token: %v", err)
	}
	answer := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c.nc, answer); err != nil {
		c.t.Fatal(err)
	}
	return string(answer)
}

// TestBareTokens: after SaslHandshake 0 the mechanism's tokens have no header. Requests follow.
func TestBareTokens(t *testing.T) {
	k := newTokens(t, nil)
	for _, tc := range []struct {
		mechanism    string
		sends, hears []string
	}{
		{"PLAIN", []string{"\x00a\x00b"}, []string{""}},                       // shorter than any request
		{"PLAIN", []string{"\x00\x12\x00\x00\x00\x00\x00\x07"}, []string{""}}, // looks like ApiVersions
		{"SCRAM-SHA-256", []string{"n,,n=u,r=x", "c=biws,r=xy,p=z"}, []string{"r=xy,s=c2FsdA==,i=4096", "v=c2ln"}},
		{"OAUTHBEARER", []string{"n,,\x01auth=Bearer t\x01\x01"}, []string{""}},
	} {
		c := k.f.dial()
		k.begin(c, tc.mechanism, 0, tc.hears...)
		for i, token := range tc.sends {
			if got := c.token(token); got != tc.hears[i] {
				t.Errorf("%s: token %d is answered %q, want %q", tc.mechanism, i, got, tc.hears[i])
			}
		}
		if !slices.Equal(k.seen, tc.sends) {
			t.Errorf("%s: the broker got %q, want %q", tc.mechanism, k.seen, tc.sends)
		}
		if resp := do[*kmsg.MetadataResponse](c, 1, metadataOf(false)); len(resp.Brokers) == 0 {
			t.Errorf("%s: not served afterwards", tc.mechanism)
		}
		k.begin(c, tc.mechanism, 0, tc.hears...) // and again, as at the end of a session
		for _, token := range tc.sends {
			c.token(token)
		}
		c.alive()
	}
}

// TestBareTokensOfGSSAPI: the last token of GSSAPI gets no response.
func TestBareTokensOfGSSAPI(t *testing.T) {
	k := newTokens(t, nil)
	c := k.f.dial()
	k.begin(c, "GSSAPI", 0, "ap-rep", "layers", "")
	c.token("ap-req")
	c.token("")
	c.write([]byte{0, 0, 0, 4, 'l', 'a', 's', 't'})
	c.alive()
	if !slices.Equal(k.seen, []string{"ap-req", "", "last"}) {
		t.Errorf("the broker got %q", k.seen)
	}
}

// TestBareTokensThatAreRefused: the connection of a refused client is closed without a response,
// and the log has the reason. A client that claims too much gets no memory.
func TestBareTokensThatAreRefused(t *testing.T) {
	k := newTokens(t, nil)
	c := k.f.dial()
	k.begin(c, "PLAIN", kerr.SaslAuthenticationFailed.Code, "")
	c.write([]byte{0, 0, 0, 4, 0, 'a', 0, 'x'})
	c.closed()
	eventually(t, "the log line", func() bool {
		return len(k.f.log.lines("SASL authentication failed", "PLAIN", "SASL_AUTHENTICATION_FAILED")) == 1
	})

	c = k.f.dial()
	k.begin(c, "PLAIN", 0, "")
	c.write([]byte{0x7f, 0xff, 0xff, 0xff, 0})
	c.closed()

	c = k.f.dial() // no mechanism, no tokens
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Mechanism = "NO-SUCH"
	if resp := do[*kmsg.SASLHandshakeResponse](c, 0, req); resp.ErrorCode != kerr.UnsupportedSaslMechanism.Code {
		t.Errorf("code %d", resp.ErrorCode)
	}
	c.send(kmsg.NewPtrApiVersionsRequest())
	c.closed()
}

// TestBareTokensAsRecorded has what kafka-python 2.0.2 and sarama 1.38 send, byte by byte: the
// handshake, the token, and the first request after them.
func TestBareTokensAsRecorded(t *testing.T) {
	for name, frames := range map[string][3]string{
		"kafka-python 2.0.2": {
			"00000028001100000000000100176b61666b612d707974686f6e2d70726f64756365722d310005504c41494e",
			"00000018616c69636500616c69636500616c6963652d736563726574",
			"00000025000300010000000200176b61666b612d707974686f6e2d70726f64756365722d31ffffffff",
		},
		"sarama 1.38.1": {
			"0000001700110000000000000006736172616d610005504c41494e",
			"0000001300616c69636500616c6963652d736563726574",
			"0000001500030007000000010006736172616d61ffffffff00",
		},
	} {
		k := newTokens(t, nil)
		k.say = []string{""}
		c := k.f.dial()
		for i, frame := range frames {
			raw, err := hex.DecodeString(frame)
			if err != nil {
				t.Fatalf("%s: frame %d: %v", name, i, err)
			}
			if int(binary.BigEndian.Uint32(raw)) != len(raw)-4 {
				t.Fatalf("%s: frame %d says %d bytes, and has %d", name, i, binary.BigEndian.Uint32(raw), len(raw)-4)
			}
			c.write(raw)
			var size [4]byte
			if _, err := io.ReadFull(c.nc, size[:]); err != nil {
				t.Fatalf("%s: frame %d: %v", name, i, err)
			}
			if _, err := io.CopyN(io.Discard, c.nc, int64(binary.BigEndian.Uint32(size[:]))); err != nil {
				t.Fatal(err)
			}
			if (binary.BigEndian.Uint32(size[:]) == 0) != (i == 1) {
				t.Errorf("%s: the answer to frame %d has %d bytes", name, i, binary.BigEndian.Uint32(size[:]))
			}
		}
		if len(k.seen) != 1 || !strings.HasSuffix(k.seen[0], "\x00alice\x00alice-secret") {
			t.Errorf("%s: the broker got %q", name, k.seen)
		}
	}
}

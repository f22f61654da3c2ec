//go:build e2e

package auth

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"lockstep/e2e/harness"
)

const (
	oauthModule   = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;"
	oauthIssuer   = "lockstep-test"
	oauthAudience = "kafka"
	// oauthSession is how long the broker lets a client in before it must authenticate again.
	oauthSession = 4 * time.Second
	// oauthRefusal is all that Kafka says about a token that it does not take.
	oauthRefusal = `{"status":"invalid_token"}`
)

// TestOAuthBearer: the broker checks signed tokens, and its ACLs hold for their
// subjects. Clients authenticate again on their connections. A token that the
// broker refuses opens nothing, though the first response to it has no error code.
func TestOAuthBearer(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	dir, key, inAnHour := harness.RunDir(t), newTokenKey(t), time.Now().Add(time.Hour)
	keysFile, tokenFile := filepath.Join(dir, "jwks.json"), filepath.Join(dir, "token")
	harness.WriteSecret(t, keysFile, key.jwks())
	javaWith := func(token string) []string {
		harness.WriteSecret(t, tokenFile, []byte(token))
		return []string{"sasl.jaas.config=" + oauthModule, "sasl.oauthbearer.token.endpoint.url=file:" + tokenFile,
			"sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"}
	}
	const prefix = "listener.name.clients.oauthbearer."
	s := newSASLNode(ctx, t, dir, saslSetup{
		mechanism: "OAUTHBEARER", host: "127.0.0.1",
		broker: []string{
			prefix + "sasl.jaas.config=" + oauthModule,
			prefix + "sasl.server.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
			fmt.Sprintf("%sconnections.max.reauth.ms=%d", prefix, oauthSession.Milliseconds()),
			"sasl.oauthbearer.jwks.endpoint.url=file:" + keysFile,
			"sasl.oauthbearer.expected.issuer=" + oauthIssuer, "sasl.oauthbearer.expected.audience=" + oauthAudience,
		},
		// Kafka 4 reads keys and tokens only from places that are listed here.
		jvm:  []string{"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:" + keysFile + ",file:" + tokenFile},
		java: func(user string) []string { return javaWith(key.sign(t, user, inAnHour)) },
	})
	writer := bearer(key.sign(t, "writer", inAnHour))
	// Both name a super user, so no ACL would stop them.
	forged, expired := newTokenKey(t).sign(t, "admin", inAnHour), key.sign(t, "admin", time.Now().Add(-time.Hour))

	t.Run("franz-go", func(t *testing.T) {
		cl := s.client(t, kgo.SASL(writer), kgo.ConsumeTopics("granted"), kgo.FetchMaxWait(200*time.Millisecond))
		if err := harness.SendAs(ctx, cl, "granted", "first"); err != nil {
			t.Fatalf("produce to a topic that is granted: %v", err)
		}
		if got := cl.PollRecords(ctx, 1); got.NumRecords() != 1 || string(got.Records()[0].Value) != "first" {
			t.Errorf("consume a topic that is granted: %d records, %v", got.NumRecords(), got.Err())
		}
		if err := harness.SendAs(ctx, cl, "secret", "spy"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("produce to a topic that is denied: %v", err)
		}
		if err := deleteAs(ctx, cl, "granted"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("delete a topic as the writer: %v", err)
		}
	})
	t.Run("Java", func(t *testing.T) {
		s.javaFails(ctx, t, s.how.java("writer"), "secret", "TopicAuthorizationException")
		// Ten seconds are more than two sessions. Java counts a new login on a
		// connection apart from the first.
		out := s.javaStores(ctx, t, s.how.java("writer"), "granted", 200, 20)
		if n := producerMetric(t, out, "successful-reauthentication-total"); n < 2 {
			t.Errorf("Java authenticated again %v times, want 2 or more", n)
		}
		for _, name := range []string{"failed-reauthentication-total", "connection-close-total"} {
			if n := producerMetric(t, out, name); n != 0 {
				t.Errorf("Java's %s is %v, want 0", name, n)
			}
		}
	})
	t.Run("refused tokens", func(t *testing.T) {
		for name, token := range map[string]string{"a wrong signature": forged, "an end in the past": expired} {
			// The error comes once the client has acknowledged the challenge (RFC 7628, section 3.2.3).
			answer := saslStep(t, challenged(t, s.dial(t), token), []byte{1})
			if answer.ErrorCode != kerr.SaslAuthenticationFailed.Code || answer.ErrorMessage == nil || *answer.ErrorMessage != oauthRefusal {
				t.Errorf("a token with %s: %+v, want %v with %s", name, answer, kerr.SaslAuthenticationFailed, oauthRefusal)
			}
		}
		s.javaFails(ctx, t, javaWith(forged), "granted", "SaslAuthenticationException", oauthRefusal)
	})
	t.Run("requests after a refused token", func(t *testing.T) {
		s.halfway(ctx, t, func() net.Conn { return challenged(t, s.dial(t), forged) })
	})
	t.Run("quota", func(t *testing.T) { s.quota(ctx, t) })
	secretsAbsent(t, s.Node, signatureOf(key.sign(t, "writer", inAnHour)), signatureOf(forged), signatureOf(expired))
}

func bearer(token string) sasl.Mechanism { return oauth.Auth{Token: token}.AsMechanism() }

func signatureOf(token string) string { return token[strings.LastIndexByte(token, '.')+1:] }

// challenged sends a token that the broker refuses, and stops after the first response.
func challenged(t *testing.T, nc net.Conn, token string) net.Conn {
	t.Helper()
	_, message, err := bearer(token).Authenticate(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	if answer := firstSASLStep(t, nc, "OAUTHBEARER", message); answer.ErrorCode != 0 || string(answer.SASLAuthBytes) != oauthRefusal {
		t.Fatalf("the first answer to a refused token has code %d and %q, want no code and %s", answer.ErrorCode, answer.SASLAuthBytes, oauthRefusal)
	}
	return nc
}

// tokenKey signs tokens. All keys have the same id, so that the broker finds its
// own key for a forged token, and only the signature is wrong.
type tokenKey struct{ key *rsa.PrivateKey }

func newTokenKey(t *testing.T) tokenKey {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	return tokenKey{key}
}

// jwks is the public key as a JSON Web Key Set.
func (k tokenKey) jwks() []byte {
	encode := base64.RawURLEncoding.EncodeToString
	return fmt.Appendf(nil, `{"keys":[{"kty":"RSA","use":"sig","alg":"RS256","kid":"test","n":%q,"e":%q}]}`,
		encode(k.key.N.Bytes()), encode(big.NewInt(int64(k.key.E)).Bytes()))
}

// sign makes a JWT. The same arguments give the same token.
func (k tokenKey) sign(t *testing.T, subject string, expires time.Time) string {
	t.Helper()
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"RS256","typ":"JWT","kid":"test"}`)) + "." + encode(fmt.Appendf(nil,
		`{"iss":%q,"aud":%q,"sub":%q,"iat":%d,"exp":%d}`, oauthIssuer, oauthAudience, subject, expires.Add(-time.Hour).Unix(), expires.Unix()))
	sum := sha256.Sum256([]byte(signed))
	signature, err := rsa.SignPKCS1v15(nil, k.key, crypto.SHA256, sum[:])
	if err != nil {
		t.Fatal(err)
	}
	return signed + "." + encode(signature)
}

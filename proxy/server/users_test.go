package server

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// A broker that may have outdated users judges no SCRAM login, also without an authorizer, and also if
// the login began earlier. Other mechanisms do not rest on the catalog.
func TestNoSCRAMLoginByOutdatedUsers(t *testing.T) {
	var outdated atomic.Bool
	k := newTokens(t, func(c *Config) {
		noAuthorizer(c)
		c.Admission.OutdatedUsers = func(context.Context) (map[kafkawire.User]bool, bool) { return nil, !outdated.Load() }
	})
	k.mu.Lock()
	k.say = []string{"r=xy,s=c2FsdA==,i=4096"}
	k.mu.Unlock()
	scram := &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"}
	begun := k.f.dial()
	do[*kmsg.SASLHandshakeResponse](begun, 1, scram)
	outdated.Store(true)
	begun.send(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("n,,n=u,r=x")})
	begun.closed()
	late := k.f.dial()
	late.send(scram)
	late.closed()
	plain := k.f.dial()
	k.begin(plain, "PLAIN", 0, "")
	plain.token("\x00a\x00b")
	plain.alive()
}

// A broker that did not take a user's change judges the other users' logins only.
func TestNoSCRAMLoginOfAnOutdatedUser(t *testing.T) {
	k := newTokens(t, func(c *Config) {
		noAuthorizer(c)
		c.Admission.OutdatedUsers = func(context.Context) (map[kafkawire.User]bool, bool) {
			return map[kafkawire.User]bool{{Name: "a,b=", Mechanism: kafkawire.ScramSHA256}: true}, true
		}
	})
	for _, c := range []struct {
		mechanism, first string
		judged           bool
	}{
		{"SCRAM-SHA-256", "n,,n=a=2Cb=3D,r=x", false}, {"SCRAM-SHA-256", "n,a=a=2Cb=3D,m=x,n=a=2Cb=3D,r=x", false}, {"SCRAM-SHA-256", "unreadable", false},
		{"SCRAM-SHA-256", "n,,n=bob,r=x", true}, {"SCRAM-SHA-512", "n,,n=a=2Cb=3D,r=x", true}, {"PLAIN", "\x00a,b=\x00pw", true},
	} {
		k.mu.Lock()
		k.say = []string{"r=xy,s=c2FsdA==,i=4096"}
		k.mu.Unlock()
		conn, first := k.f.dial(), &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte(c.first)}
		do[*kmsg.SASLHandshakeResponse](conn, 1, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: c.mechanism})
		if c.judged {
			do[*kmsg.SASLAuthenticateResponse](conn, 1, first)
			continue
		}
		conn.send(first)
		conn.closed()
		bare := k.f.dial()
		do[*kmsg.SASLHandshakeResponse](bare, 0, &kmsg.SASLHandshakeRequest{Mechanism: c.mechanism})
		bare.write(append(kafkawire.AppendFrameSize(nil, len(c.first)), c.first...))
		bare.closed()
	}
}

package server

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A broker that may have outdated users judges no SCRAM login, also without an authorizer, and also if
// the login began earlier. Other mechanisms do not rest on the catalog.
func TestNoSCRAMLoginByOutdatedUsers(t *testing.T) {
	var outdated atomic.Bool
	k := newTokens(t, func(c *Config) {
		noAuthorizer(c)
		c.KnowsUsers = func(context.Context) bool { return !outdated.Load() }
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

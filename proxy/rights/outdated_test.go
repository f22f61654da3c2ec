package rights

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/internal/sys/watch"
)

// fixedBroker responds to every probe about a consumer group with one code.
type fixedBroker struct{ code int16 }

func (b *fixedBroker) Probe(context.Context, kmsg.Request) (kmsg.Response, error) {
	return &kmsg.HeartbeatResponse{ErrorCode: b.code}, nil
}

func (*fixedBroker) NoteBroker(error) {}

// While the broker may have outdated ACLs, its responses and the remembered ones are neither yes nor no.
// None of its responses from that time counts later.
func TestOutdatedACLsDecideNothing(t *testing.T) {
	rules, b := new(hostrules.Rules), new(fixedBroker)
	j := Checker{Broker: b, Authorizes: true, Client: &Client{HostRules: func(context.Context) *hostrules.Rules { return rules }}}
	may := func(group string) Decision { return j.Group(t.Context(), Read, group) }
	if v := may("remembered"); !v.Yes() {
		t.Fatalf("with current ACLs: %+v", v)
	}
	rules = nil
	for _, group := range []string{"remembered", "revoked"} {
		if v := may(group); v.Unknown() == nil {
			t.Errorf("%s: %+v", group, v)
		}
	}
	b.code = kerr.GroupAuthorizationFailed.Code
	if v := may("granted elsewhere"); v.Unknown() == nil {
		t.Errorf("a refusal by outdated ACLs: %+v", v)
	}
	rules = new(hostrules.Rules)
	if v := may("revoked"); !v.No() {
		t.Errorf("after the broker got the revocation: %+v", v)
	}
}

func TestChangeOfACLsEndsCachedPermissions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var changed time.Time
		b := new(fixedBroker)
		j := Checker{Broker: b, Authorizes: true, Client: &Client{
			HostRules:   func(context.Context) *hostrules.Rules { return new(hostrules.Rules) },
			ACLsChanged: func() time.Time { return changed },
		}}
		expect := func(when string, after time.Duration, want bool) {
			t.Helper()
			watch.Pause(t.Context(), after)
			if got := j.Group(t.Context(), Read, "billing").Yes(); got != want {
				t.Errorf("%s: allowed is %t, want %t", when, got, want)
			}
		}
		denied := kerr.GroupAuthorizationFailed.Code

		expect("at first", 0, true)
		b.code = denied
		expect("from the cache", time.Second, true)
		changed = time.Now()
		expect("after the revocation", 0, false)

		b.code = 0
		changed = time.Now()
		expect("while the broker has not applied the next revocation", time.Millisecond, true)
		b.code = denied
		expect("when it has", time.Millisecond, false)

		b.code = 0
		expect("long after the last change", time.Minute, true)
		b.code = denied
		expect("within the lifetime", Lifetime-time.Second, true)
		expect("after the lifetime", time.Second, false)
	})
}

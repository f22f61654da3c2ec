package rights

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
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

package status

import (
	"strings"
	"testing"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

func TestBrokerThatAllowsEveryoneIsNamed(t *testing.T) {
	broker := func(up, allowsEveryone bool) *announce.Announcement {
		return &announce.Announcement{Broker: announce.BrokerReport{Up: up,
			AuthorizerSettings: map[string]bool{"allow.everyone.if.no.acl.found": allowsEveryone, "super.users": true}}}
	}
	found := func(announced map[int32]*announce.Announcement) []finding.Finding {
		var s Cluster
		s.addAuthorizerSettings(announced)
		return s.Findings
	}
	older := &announce.Announcement{Broker: announce.BrokerReport{Up: true, Authorizer: new(true)}}

	got := found(map[int32]*announce.Announcement{1: broker(true, false), 2: broker(true, false), 3: broker(true, true), 4: older})
	if len(got) != 1 || !strings.HasPrefix(got[0].What, "allow.everyone.if.no.acl.found is set on the broker of node 3, and not on the brokers of nodes 1, 2:") {
		t.Errorf("%v", got)
	}

	lacking := broker(true, false)
	lacking.Broker.AuthorizerSettings["super.users"] = false
	if got := found(map[int32]*announce.Announcement{1: broker(true, false), 2: lacking}); len(got) != 1 || !strings.Contains(got[0].Next, "the same super.users") {
		t.Errorf("%v", got)
	}

	if got := found(map[int32]*announce.Announcement{1: broker(true, true), 2: broker(false, false), 3: older}); got != nil {
		t.Errorf("what is not known differs: %v", got)
	}
}

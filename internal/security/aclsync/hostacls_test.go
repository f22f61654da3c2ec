package aclsync

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/security/hostrules"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

func barred(rules *hostrules.Rules, topic string) bool {
	return rules.Barred(hostrules.Client{Addr: netip.MustParseAddr("10.0.0.1"), Principal: "User:u"}, kmsg.ACLResourceTypeTopic, topic) != 0
}

func denyACL(topic, host string) kafkawire.ACL {
	acl := atHost(readACL(topic)[0], host)
	acl.Permission = int8(kmsg.ACLPermissionTypeDeny)
	return acl
}

// A connection may still remember the yes that a rule took away.
func TestRemovedHostRulesLinger(t *testing.T) {
	seen, want, now := hostACLs{}, new(fsm.Access), time.Now()
	seen.rules([]kafkawire.ACL{readACL("a")[0], denyACL("a", "10.0.0.1"), atHost(readACL("b")[0], "127.0.0.1")}, want, true, now)
	now = now.Add(time.Minute)
	for _, after := range []time.Duration{0, 5 * time.Second, removedACLGrace} {
		if rules := seen.rules(nil, want, true, now.Add(after)); barred(rules, "a") != (after < removedACLGrace) || barred(rules, "b") != (after < removedACLGrace) {
			t.Errorf("%s after their removal a is barred: %t, b: %t", after, barred(rules, "a"), barred(rules, "b"))
		}
	}
	if len(seen) > 0 {
		t.Errorf("%v are kept", seen)
	}
}

// The broker may have taken the ALLOW although its response was lost.
func TestHostIsDeniedBeforeTheBrokerAllows(t *testing.T) {
	w := newAccessWorld(t)
	w.authorizes.Store(true)
	w.has("at first", w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: readACL("first")}), "first")
	const failures = 1 << 20
	w.broker.edit(func() { w.broker.failures = failures })
	w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: append(readACL("a"), denyACL("a", "10.0.0.1"))})
	for tried := false; !tried; {
		w.broker.edit(func() { tried = w.broker.failures < failures })
		if !watch.Pause(t.Context(), time.Millisecond) {
			t.FailNow()
		}
	}
	if !barred(w.access.HostRules(t.Context()), "a") {
		t.Error("the broker was sent the ALLOW, and the node does not deny the host")
	}
}

// What the cluster has taken away stays away, also if this broker refuses the change.
func TestRefusedChangesGrantNothing(t *testing.T) {
	w := newAccessWorld(t)
	w.authorizes.Store(true)
	w.broker.edit(func() { w.broker.refuses = "bad" })
	w.has("all but one", w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: append(readACL("good"), denyACL("bad", "*"))}), "good")
	if rules := w.access.HostRules(t.Context()); !barred(rules, "bad") || barred(rules, "good") {
		t.Error("a DENY that the broker refuses denies nothing, or too much")
	}
	if problems, _ := finding.Messages(w.access.Findings()); len(problems) != 1 || !strings.Contains(problems[0], `"bad"`) {
		t.Errorf("problems %q", problems)
	}
	kept := readACL("kept")
	if !barred(hostACLs{}.rules(kept, &fsm.Access{ACLs: map[kafkawire.ACL]fsm.Rule{kept[0]: {Deleted: true}}}, true, time.Now()), "kept") {
		t.Error("an ALLOW that the broker does not delete still allows")
	}
}

package aclsync

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/security/hostrules"
	"lockstep/internal/security/quota"
	"lockstep/internal/sys/finding"
	"lockstep/kafkawire"
)

// Clients are judged only by a broker that has been compared since it came up, and by its ACLs
// that name hosts, whoever set them.
func TestHostRules(t *testing.T) {
	w := newAccessWorld(t)
	w.authorizes.Store(true)
	direct, through := readACL("direct")[0], readACL("through")[0]
	direct.Host = "127.0.0.1"
	through.Host, through.Permission = "10.0.0.1", int8(kmsg.ACLPermissionTypeDeny)
	w.broker.edit(func() { w.broker.acls[direct] = true })
	w.has("at first", w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: append(readACL("all"), through)}), "all", "direct", "through")
	rules := w.access.HostRules(t.Context())
	for name, barred := range map[string]bool{"all": false, "direct": true, "through": true} {
		if got := rules.Barred(hostrules.Client{Addr: netip.MustParseAddr("10.0.0.1"), Principal: "User:u"}, kmsg.ACLResourceTypeTopic, name) != 0; got != barred {
			t.Errorf("topic %s is barred: %t", name, got)
		}
	}
	if problems, warnings := finding.Messages(w.access.Findings()); len(problems) > 0 || len(warnings) != 1 || !strings.Contains(warnings[0], `"direct"`) || strings.Contains(warnings[0], `"through"`) {
		t.Errorf("problems %q, warnings %q", problems, warnings)
	}

	w.broker.setUp(false)
	w.broker.edit(func() { clear(w.broker.acls); w.broker.failures = 3 })
	if w.access.HostRules(t.Context()) != nil {
		t.Error("the ACLs of a broker that is down count")
	}
	w.broker.setUp(true)
	if w.access.HostRules(t.Context()) == nil || len(w.broker.topics()) != 2 {
		t.Errorf("clients are judged by a broker with ACLs on %v", w.broker.topics())
	}
}

// Producers are limited by the quotas of the catalog and by those that were set on the broker, but
// do not escape by the node's own.
func TestProducersQuotas(t *testing.T) {
	w := newAccessWorld(t)
	const key = "producer_byte_rate"
	direct := kafkawire.Quota{ClientIs: kafkawire.NameGiven, Client: "direct", Key: key}
	w.broker.edit(func() { w.broker.quotas[direct] = 10 })
	w.has("a quota", w.catalog.commit(fsm.KindAlterQuotas, fsm.AlterQuotas{Changes: []kafkawire.QuotaChange{
		{Quota: kafkawire.Quota{UserIs: kafkawire.NameGiven, User: "node", Key: key}, Value: 10}}}))
	for c, limited := range map[quota.Client]bool{{ID: "direct"}: true, {User: "node", ID: broker.ClientID}: true, {User: "other"}: false} {
		if wait := quota.NewMeter().Record(w.access.Quotas(), c, 1000, time.Now()); (wait > 0) != limited {
			t.Errorf("%+v waits %s", c, wait)
		}
	}
}

func TestOnlyAChangeOfACLsIsReported(t *testing.T) {
	w := newAccessWorld(t)
	before := time.Now()
	w.has("created", w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: readACL("a")}), "a")
	created := w.access.ACLsChanged()
	if created.Before(before) {
		t.Errorf("the creation is reported for %v", created)
	}

	w.has("a quota", w.setQuota("c", 1), "a")
	if at := w.access.ACLsChanged(); !at.Equal(created) {
		t.Errorf("a change is reported for %v, although the broker's ACLs are the same", at)
	}

	w.has("deleted", w.catalog.commit(fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: readACL("a")}))
	if at := w.access.ACLsChanged(); !at.After(created) {
		t.Errorf("the deletion is reported for %v", at)
	}
}

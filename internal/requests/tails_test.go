package requests

import (
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/proxy"
)

// fixedAccess is a broker whose ACLs and quotas have been the catalog's for some time. A negative time means that they differ.
type fixedAccess struct {
	quotas  bool
	settled time.Duration
}

func (a fixedAccess) HasNoQuotas() bool               { return !a.quotas }
func (a fixedAccess) SettledFor(d time.Duration) bool { return a.settled >= d }

func TestWhenTailsMayBeRead(t *testing.T) {
	yes := func() bool { return true }
	no := func() bool { return false }
	for name, c := range map[string]struct {
		change                            func(*Tails)
		withoutAuthorizer, withAuthorizer bool
	}{
		"nothing forbids it":          {func(*Tails) {}, true, true},
		"producers await the broker":  {func(r *Tails) { r.AcknowledgeAtCommit = false }, false, false},
		"the broker is not Kafka":     {func(r *Tails) { r.BrokerIsKafka = no }, false, false},
		"a setting imposes a quota":   {func(r *Tails) { r.BrokerLimitsBySettings = yes }, false, false},
		"a client has a quota":        {func(r *Tails) { r.Access = fixedAccess{quotas: true, settled: time.Hour} }, false, false},
		"the broker lacks a change":   {func(r *Tails) { r.Access = fixedAccess{settled: -1} }, false, false},
		"the ACLs have just changed":  {func(r *Tails) { r.Access = fixedAccess{settled: permissionsSettle - 1} }, true, false},
		"the authorizer uses no ACLs": {func(r *Tails) { r.AuthorizerHasACLs = false }, true, false},
	} {
		tails := &Tails{
			Access:                 fixedAccess{settled: permissionsSettle},
			AcknowledgeAtCommit:    true,
			AuthorizerHasACLs:      true,
			BrokerIsKafka:          yes,
			BrokerLimitsBySettings: no,
		}
		c.change(tails)
		if got := tails.MayReadTails(false); got != c.withoutAuthorizer {
			t.Errorf("%s, without an authorizer: got %t", name, got)
		}
		if got := tails.MayReadTails(true); got != c.withAuthorizer {
			t.Errorf("%s, with an authorizer: got %t", name, got)
		}
	}
}

func TestPartitionsKeepTheirValuesAsTPs(t *testing.T) {
	partitions := []proxy.TopicPartition{{Topic: 1, Partition: 2}, {Topic: 3, Partition: 4}}
	want := []fsm.TP{{Topic: 1, Partition: 2}, {Topic: 3, Partition: 4}}
	for n := range len(partitions) + 1 {
		if got := asTPs(partitions[:n]); !slices.Equal(got, want[:n]) {
			t.Errorf("got %v, want %v", got, want[:n])
		}
	}
	if got := asTPs(nil); len(got) != 0 {
		t.Errorf("got %v for no partitions", got)
	}
}

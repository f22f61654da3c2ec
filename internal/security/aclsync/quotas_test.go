package aclsync

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/kafkawire"
)

// Consumers may be served without the broker only while it has no quota to enforce.
func TestEveryKindOfQuotaIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newAccessWorld(t)
		expect := func(situation string, want bool) {
			t.Helper()
			<-time.After(reconcileInterval) // in simulated time
			synctest.Wait()
			if got := w.access.HasNoQuotas(); got != want {
				t.Errorf("%s: HasNoQuotas is %t", situation, got)
			}
		}
		expect("at first", true)

		for _, key := range []string{"request_percentage", "consumer_byte_rate", "producer_byte_rate"} {
			q := kafkawire.Quota{ClientIs: kafkawire.NameDefault, Key: key}
			w.broker.edit(func() { w.broker.quotas[q] = 1 })
			expect(key+" on the broker", false)
			w.broker.edit(func() { delete(w.broker.quotas, q) })

			w.catalog.commit(fsm.KindAlterQuotas, fsm.AlterQuotas{Changes: []kafkawire.QuotaChange{{Quota: q, Value: 1}}})
			expect(key+" in the catalog", false)
			w.catalog.commit(fsm.KindAlterQuotas, fsm.AlterQuotas{Changes: []kafkawire.QuotaChange{{Quota: q, Delete: true}}})
			expect("only the node's own exemption", true)
		}

		w.broker.setUp(false)
		expect("the broker is down", false)
		w.broker.edit(func() { w.broker.unlisted = true })
		w.broker.setUp(true)
		expect("the broker cannot list its quotas", false)
	})
}

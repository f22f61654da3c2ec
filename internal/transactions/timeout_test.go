package transactions_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

func brokersWith(setting, value string) func() map[string]string {
	shared := synonyms.DefaultsOf(map[string]string{setting: value})
	return func() map[string]string { return shared }
}

func TestTransactionGetsTheCleanupInterval(t *testing.T) {
	t.Parallel()
	for value, interval := range map[string]time.Duration{"1000": time.Second, "": 10 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := start(t, clustertest.Running, func(c *clustertest.Config) {
				c.Transactions.BrokerSettings = brokersWith("transaction.abort.timed.out.transaction.cleanup.interval.ms", value)
			})
			slow := r.producer("slow", 400*time.Millisecond)
			gone := r.producer("gone", 400*time.Millisecond)
			gone.write(2)
			slow.write(1)

			watch.Pause(t.Context(), interval+100*time.Millisecond)
			r.is("a commit within the interval after the timeout", slow.end(true), nil)

			r.Settle()
			if state := gone.state(); state != "CompleteAbort" {
				t.Errorf("%v after its timeout an abandoned transaction is %s", interval, state)
			}
		})
	}
}

func TestIDGetsTheCleanupInterval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, func(c *clustertest.Config) {
			c.Transactions.ForgetAfter = 200 * time.Millisecond
			c.Transactions.BrokerSettings = brokersWith("transaction.remove.expired.transaction.cleanup.interval.ms", "1500")
		})
		weekly := r.producer("weekly", time.Hour)

		watch.Pause(t.Context(), time.Second)
		if weekly.state() == "" {
			t.Error("the id is forgotten within the interval after its expiry")
		}
		weekly.becomes("")
	})
}

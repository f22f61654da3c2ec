//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// fewTransactionalIDs is a setting of TestMetrics.
const fewTransactionalIDs = "transactions.max_ids=3"

// transactions leaves one open for long, lets one time out, has too many ids, and switches them off.
func (s *situations) transactions() {
	const topic = "transacted"
	s.c.CreateTopic(s.c.Node(1), topic, 1)
	open := newTransactor(s.t, s.c, "open")
	open.write(topic, 1, "long")
	newTransactor(s.t, s.c, "late", kgo.TransactionTimeout(2*time.Second)).write(topic, 1, "late")
	stuck := alert{name: "LockstepStableOffsetStuck"}
	s.prom.waitFiring(time.Minute, stuck)
	open.commit()
	s.prom.waitGone(30*time.Second, stuck)
	ids := 0
	harness.WaitFor(s.t, "the metrics of transactions", time.Minute, func(context.Context) error {
		ids++
		p := newTransactor(s.t, s.c, fmt.Sprint("id-", ids))
		defer p.Close()
		for range 20 { // one of them is prepared at a scrape
			p.write(topic, 1, "short")
			p.commit()
		}
		var errs []error
		for _, name := range []string{"transactions_open", "transactional_ids", "transactions_ended_total", "transaction_timeouts_total",
			"transactional_ids_forgotten_early_total", "transaction_ending_seconds", "transaction_oldest_open_seconds"} {
			errs = append(errs, s.seen.moved("lockstep_"+name))
		}
		return errors.Join(errs...)
	})

	n := s.c.Node(3)
	for _, enabled := range []float64{0, 1} {
		n.StopProxy(s.t)
		n.Settings = append(n.Settings, fmt.Sprint("transactions.enabled=", enabled == 1))
		n.StartProxy(s.t)
		s.c.WaitHealthy()
		harness.WaitFor(s.t, "the switch of transactions", time.Minute, func(context.Context) error {
			if got := harness.Metric(s.t, s.c.Node(1), "lockstep_transactions_enabled"); got != enabled {
				return fmt.Errorf("it is %v", got)
			}
			return s.seen.moved("lockstep_transactions_enabled")
		})
	}
}

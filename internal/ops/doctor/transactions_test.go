package doctor

import (
	"context"
	"errors"
	"strings"
	"testing"

	"lockstep/internal/broker"
)

func TestMoveIsRefusedWhileCommitsAreAtRisk(t *testing.T) {
	busy := fakeMigratingBroker{skipsMarkers: true, active: []string{"ledger", "outbox"}}
	idle := fakeMigratingBroker{skipsMarkers: true, idle: []string{"nightly"}}
	works := func(context.Context) error { return nil }
	fails := func(context.Context) error { return errors.New("nft is not installed") }

	for name, c := range map[string]struct {
		move       Migration
		want       Severity
		what, next string
	}{
		"an older Kafka":        {Migration{Broker: fakeMigratingBroker{active: busy.active}}, OK, "no commit", ""},
		"no producers":          {Migration{Broker: fakeMigratingBroker{skipsMarkers: true}}, OK, "no commit", ""},
		"without --cut-off":     {Migration{Broker: busy, CheckCutOff: works}, Error, "ledger, outbox", "pass --cut-off"},
		"in a container":        {Migration{Broker: busy, CheckCutOff: works, InContainer: true}, Error, "ledger, outbox", "a Docker daemon that root can reach"},
		"idle producers":        {Migration{Broker: idle, CheckCutOff: fails, WillCutOff: true}, Warning, "nightly", "stay stopped"},
		"idle and cut off":      {Migration{Broker: idle, CheckCutOff: works, WillCutOff: true}, OK, "no commit", ""},
		"with the cut-off":      {Migration{Broker: busy, CheckCutOff: works, WillCutOff: true}, OK, "ledger, outbox", ""},
		"without nft":           {Migration{Broker: busy, CheckCutOff: fails, WillCutOff: true}, Error, "outbox; and the broker's clients cannot be cut off: nft", "stop the"},
		"in Kubernetes":         {Migration{Broker: busy}, Error, "ledger, outbox", "stop the"},
		"the ids are not known": {Migration{Broker: fakeMigratingBroker{skipsMarkers: true, unlisted: context.DeadlineExceeded}}, Error, "not known", "stop the"},
	} {
		f := c.move.checkCommitsAtShutdown(t.Context())[0]
		if f.Severity != c.want || !strings.Contains(f.What, c.what) || !strings.Contains(f.Next, c.next) {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

func TestHangingTransactionStopsTheMigration(t *testing.T) {
	hanging := broker.Hanging{Topic: "debit", ID: 7, Partition: 2, OpenFrom: 40}
	m := &Migration{Broker: fakeMigratingBroker{hanging: []broker.Hanging{hanging}}, Topics: []ScannedTopic{{HadTransactions: true}}}

	found := m.checkHangingTransactions(t.Context())
	if !HasErrors(found) || !strings.Contains(found[0].Next, "abort --topic debit --partition 2 --start-offset 40") {
		t.Errorf("%+v", found)
	}

	hanging.Unlisted = true
	if f := hangingFinding(hanging); strings.Contains(f.Next, "kafka-transactions.sh") {
		t.Errorf("a transaction that may be alive is to be aborted: %+v", f)
	}
}

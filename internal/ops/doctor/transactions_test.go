package doctor

import (
	"context"
	"errors"
	"strings"
	"testing"

	"lockstep/internal/broker"
)

func TestMoveIsRefusedWhileCommitsAreAtRisk(t *testing.T) {
	busy := movedBroker{skipsMarkers: true, active: []string{"ledger", "outbox"}}
	resting := movedBroker{skipsMarkers: true, resting: []string{"nightly"}}
	works := func(context.Context) error { return nil }
	fails := func(context.Context) error { return errors.New("nft is not installed") }

	for name, c := range map[string]struct {
		move       Move
		want       Severity
		what, next string
	}{
		"an older Kafka":        {Move{Broker: movedBroker{active: busy.active}}, OK, "no commit", ""},
		"idle producers":        {Move{Broker: movedBroker{skipsMarkers: true}}, OK, "no commit", ""},
		"the commands of 1.2.0": {Move{Broker: busy, CutOff: works}, Error, "ledger, outbox", "pass --cut-off"},
		"the move.sh of 1.2.0":  {Move{Broker: busy, CutOff: works, InContainer: true}, Error, "ledger, outbox", "move.sh of this release"},
		"resting producers":     {Move{Broker: resting, CutOff: fails, WillCutOff: true}, Warning, "nightly", "stay stopped"},
		"resting and cut off":   {Move{Broker: resting, CutOff: works, WillCutOff: true}, OK, "no commit", ""},
		"with the cut-off":      {Move{Broker: busy, CutOff: works, WillCutOff: true}, OK, "ledger, outbox", ""},
		"without nft":           {Move{Broker: busy, CutOff: fails, WillCutOff: true}, Error, "outbox; and the broker's clients cannot be cut off: nft", "stop the"},
		"in Kubernetes":         {Move{Broker: busy}, Error, "ledger, outbox", "stop the"},
		"the ids are not known": {Move{Broker: movedBroker{skipsMarkers: true, unlisted: context.DeadlineExceeded}}, Error, "not known", "stop the"},
	} {
		f := c.move.commitsAtShutdown(t.Context())[0]
		if f.Severity != c.want || !strings.Contains(f.What, c.what) || !strings.Contains(f.Next, c.next) {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

func TestHangingTransactionStopsTheMove(t *testing.T) {
	hanging := broker.Hanging{Topic: "debit", Producer: broker.Producer{ID: 7, Partition: 2, OpenFrom: 40}}
	m := &Move{Broker: movedBroker{hanging: []broker.Hanging{hanging}}, Topics: []MovedTopic{{Transactions: true}}}

	found := m.hangingTransactions(t.Context())
	if !Bad(found) || !strings.Contains(found[0].Next, "abort --topic debit --partition 2 --start-offset 40") {
		t.Errorf("%+v", found)
	}

	hanging.Unlisted = true
	if f := hangingFinding(hanging); strings.Contains(f.Next, "kafka-transactions.sh") {
		t.Errorf("a transaction that may be alive is to be aborted: %+v", f)
	}
}

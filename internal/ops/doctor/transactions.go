package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/broker"
)

// activeWithin is how long a transactional producer counts as running after it began its last transaction.
const activeWithin = time.Minute

// TransactionalBroker queries the transaction coordinator of a broker before the move.
type TransactionalBroker interface {
	SkipsMarkers(ctx context.Context) (bool, error)
	ActiveTransactionalIDs(ctx context.Context, since time.Time) ([]string, error)
	HangingTransactions(ctx context.Context) ([]broker.Hanging, error)
}

// ProducersAtRisk returns the transactional ids whose commits a move may lose unless the broker's clients are cut off.
func ProducersAtRisk(ctx context.Context, b TransactionalBroker) ([]string, error) {
	if skips, err := b.SkipsMarkers(ctx); err != nil || !skips {
		return nil, err
	}
	return b.ActiveTransactionalIDs(ctx, time.Now().Add(-activeWithin))
}

// commitsAtShutdown refuses a move that may lose an acknowledged commit, also if it cannot tell.
func (m *Move) commitsAtShutdown(ctx context.Context) []Finding {
	const why = "Kafka 4.3 and later may acknowledge a commit during their shutdown without writing its markers, and the move can then lose it"
	const stopThem = "stop the transactional producers until the node serves, and run this check again a minute after their last transaction"

	active, err := ProducersAtRisk(ctx, m.Broker)
	if err == nil && len(active) == 0 {
		return ok("the broker's shutdown puts no commit at risk")
	}
	f := Finding{Severity: Error, What: "the producers with these transactional ids are active: " + firstNames(active), Why: why}
	if err != nil {
		f.What = fmt.Sprintf("it is not known whether transactional producers are active: %v", err)
	}

	switch {
	case m.CutOff == nil:
		f.Next = stopThem
	case !m.WillCutOff:
		f.Next = "pass --cut-off to doctor, and restart the broker with lockstep cut-off, as docs/start/from-one-to-three.md shows " +
			"(in a container, with the move.sh of this release); or " + stopThem
	default:
		obstacle := m.CutOff(ctx)
		if obstacle == nil {
			return ok("%s; lockstep cut-off can keep their commits safe, so stop the broker only with it", f.What)
		}
		f.What += fmt.Sprintf("; and the broker's clients cannot be cut off: %v", obstacle)
		f.Next = "remove that cause, or " + stopThem
	}
	return []Finding{f}
}

// hangingTransactions reports those that only the operator may abort.
func (m *Move) hangingTransactions(ctx context.Context) []Finding {
	if !slices.ContainsFunc(m.Topics, func(t MovedTopic) bool { return t.Transactions }) {
		return ok("no topic has had a transaction")
	}
	all, err := m.Broker.HangingTransactions(ctx)
	if err != nil {
		return unknown("look for them with kafka-transactions.sh find-hanging", "the broker does not return them: %v", err)
	}

	var out []Finding
	for _, h := range all {
		if h.ID == broker.UnknownProducer { // its topic's own finding has the remedy
			continue
		}
		out = append(out, Finding{Severity: Error,
			What: fmt.Sprintf("a transaction of producer %d hangs in partition %d of %s, from offset %d on", h.ID, h.Partition, h.Topic, h.OpenFrom),
			Why:  "no coordinator will end it, and its producer may have been told that it is committed; the node adopts neither such a topic nor such offsets",
			Next: fmt.Sprintf("read its records with read_uncommitted, and keep what you need; then run kafka-transactions.sh abort --topic %s --partition %d --start-offset %d "+
				"(docs/operating/adopt.md#open-transactions)", h.Topic, h.Partition, h.OpenFrom)})
	}
	if out == nil {
		return ok("the broker has none")
	}
	return out
}

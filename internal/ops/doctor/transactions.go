package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/broker"
)

// activeProducerAge is how long a transactional producer counts as running after it began its last transaction.
const activeProducerAge = time.Minute

// transactionalIDExpiry is how long Kafka keeps an unused transactional id by default.
const transactionalIDExpiry = 7 * 24 * time.Hour

// TransactionalBroker queries the transaction coordinator of a broker before the migration.
type TransactionalBroker interface {
	SkipsMarkers(ctx context.Context) (bool, error)
	ActiveTransactionalIDs(ctx context.Context, since time.Time) ([]string, error)
	HangingTransactions(ctx context.Context) ([]broker.Hanging, error)
}

// ProducersAtRisk returns the transactional ids whose commits may be lost if the broker stops while they are connected.
func ProducersAtRisk(ctx context.Context, b TransactionalBroker) ([]string, error) {
	if skips, err := b.SkipsMarkers(ctx); err != nil || !skips {
		return nil, err
	}
	return b.ActiveTransactionalIDs(ctx, time.Now().Add(-activeProducerAge))
}

// checkCommitsAtShutdown returns an Error if the migration could lose an acknowledged commit, or if that cannot be ruled out.
func (m *Migration) checkCommitsAtShutdown(ctx context.Context) []Finding {
	const why = "Kafka 4.3 and later may acknowledge a commit during their shutdown without writing its markers, " +
		"and the migration can then lose the transaction"
	const stopProducers = "stop the transactional producers until the node serves, and check again a minute after their last transaction"

	active, err := ProducersAtRisk(ctx, m.Broker)
	if err == nil && len(active) == 0 {
		return m.checkIdleProducers(ctx, why)
	}
	f := Finding{Severity: Error, What: "the producers with these transactional ids are active: " + firstNames(active), Why: why}
	if err != nil {
		f.What = fmt.Sprintf("it is not known whether transactional producers are active: %v", err)
	}

	switch {
	case m.CheckCutOff == nil:
		f.Next = stopProducers
	case !m.WillCutOff && m.InContainer:
		f.Next = "use move.sh with a Docker daemon that root can reach; or " + stopProducers
	case !m.WillCutOff:
		f.Next = "use lockstep migrate; or pass --cut-off to doctor, and restart the broker with lockstep cut-off; or " + stopProducers
	default:
		obstacle := m.CheckCutOff(ctx)
		if obstacle == nil {
			return ok("%s; lockstep cut-off can keep their commits safe, so stop the broker only with it", f.What)
		}
		f.What += fmt.Sprintf("; and the broker's clients cannot be cut off: %v", obstacle)
		f.Next = "fix this error, or " + stopProducers
	}
	return []Finding{f}
}

// checkIdleProducers warns of idle transactional producers, which could resume and commit during the broker's shutdown.
func (m *Migration) checkIdleProducers(ctx context.Context, why string) []Finding {
	skips, err := m.Broker.SkipsMarkers(ctx)
	var idle []string
	if err == nil && skips {
		idle, err = m.Broker.ActiveTransactionalIDs(ctx, time.Now().Add(-transactionalIDExpiry))
	}

	switch {
	case err != nil:
		return unknown("run this check again", "the broker does not list its transactional producers: %v", err)
	case len(idle) == 0, m.WillCutOff && m.CheckCutOff != nil && m.CheckCutOff(ctx) == nil:
		return ok("the broker's shutdown puts no commit at risk")
	}
	return []Finding{{Severity: Warning, Why: why, Next: "make sure that they stay stopped until the node serves",
		What: "the clients will not be cut off, and the producers with these transactional ids have run within a week: " + firstNames(idle)}}
}

// checkHangingTransactions reports transactions that no coordinator will end. Only the operator may decide to abort them.
func (m *Migration) checkHangingTransactions(ctx context.Context) []Finding {
	if !slices.ContainsFunc(m.Topics, func(t ScannedTopic) bool { return t.HadTransactions }) {
		return ok("no topic has had a transaction")
	}
	all, err := m.Broker.HangingTransactions(ctx)
	if err != nil {
		return unknown("look for them with kafka-transactions.sh find-hanging", "the broker does not list its transactions: %v", err)
	}

	var out []Finding
	for _, h := range all {
		if h.ID == broker.UnknownProducer { // topicFindings reports this case
			continue
		}
		out = append(out, hangingFinding(h))
	}
	if out == nil {
		return ok("no transaction is hanging")
	}
	return out
}

func hangingFinding(h broker.Hanging) Finding {
	f := Finding{Severity: Error,
		What: fmt.Sprintf("a transaction of producer %d hangs in partition %d of %s, from offset %d on", h.ID, h.Partition, h.Topic, h.OpenFrom),
		Why: "no coordinator will end it, and its producer may have been told that it is committed; " +
			"the node does not adopt a topic or offsets with a hanging transaction",
		Next: fmt.Sprintf("read its records with read_uncommitted, and keep what you need; "+
			"then run kafka-transactions.sh --bootstrap-server BROKER abort --topic %s --partition %d --start-offset %d "+
			"(docs/operating/adopt.md#open-transactions)", h.Topic, h.Partition, h.OpenFrom)}
	if h.Unlisted {
		f.What += ", unless ACLs hide its transactional id from this login"
		f.Next = "abort nothing before this check has run with the --command-config of a super user; then see docs/operating/adopt.md#open-transactions"
	}
	return f
}

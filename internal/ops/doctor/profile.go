package doctor

import (
	"context"
	"errors"
	"slices"
	"sync"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/broker/examine"
	"lockstep/internal/cluster/status"
)

// profileCheck reports where the broker differs from Kafka.
func profileCheck(profile func(ctx context.Context) (*broker.Profile, error)) Check {
	return Check{"differences from Kafka", func(ctx context.Context) []Finding {
		p, err := profile(ctx)
		if err != nil {
			return unknown(startBrokerAdvice, "the broker could not be examined: %v", err)
		}
		const next = "see docs/reference/brokers.md for which guarantees this weakens"
		out := ok("no difference that affects lockstep; batches are pipelined")
		switch {
		case p.AppendMode == broker.Serial:
			out = []Finding{{Severity: Warning, What: "append mode serial: " + p.Reason, Why: p.Effect, Next: next}}
		case p.Reason != "":
			out = unknown("if the broker is not Apache Kafka, let lockstep create the topic "+broker.ScratchTopic, "%s", p.Reason)
		}
		for _, l := range p.AllLimitations() {
			out = append(out, Finding{Severity: Warning, What: l.What, Why: l.Effect, Next: next})
		}
		return out
	}}
}

// brokerProfile returns how the broker differs from Kafka, as reported by the running node. If the node is down, doctor examines the
// broker itself, and deletes the scratch topics afterwards.
func brokerProfile(ctx context.Context, cfg configs.Config, bc broker.Config, local *broker.Admin) (*broker.Profile, error) {
	if p := runningNode(ctx, cfg.Admin).Broker.Profile; p != nil {
		if p.Transactions == broker.TransactionsDisabled() { // the operator has disabled transactions, so report nothing about them
			p.Transactions = broker.TransactionSupport{}
		}
		return p, nil
	}
	_, err := local.Topic(ctx, broker.ScratchTopic)
	wasAbsent := errors.Is(err, broker.ErrNoTopic)
	p, err := examine.New(bc, examine.ByDoctor).Examine(ctx)
	if err != nil {
		return nil, err
	}
	out := *p
	var examined sync.WaitGroup
	if cfg.Transactions.Enabled {
		examined.Go(func() {
			out.Transactions, _ = examine.NewTransactions(bc, examine.ByDoctor).Examine(ctx, p)
		})
	}
	out.Limitations, err = local.Limitations(ctx, "doctor")
	examined.Wait()
	if wasAbsent && !slices.Contains(out.Limitations, broker.NoDeletion) {
		err = errors.Join(err, local.DeleteTopic(ctx, broker.ScratchTopic))
	}
	return &out, err
}

// examineInAdvance examines the broker before the migration checks run, and returns a function that yields the result. It needs more time
// than a check gets, because detecting a broker that never deletes a topic takes a whole requestTimeout.
func examineInAdvance(ctx context.Context, cfg configs.Config, bc broker.Config, local *broker.Admin) func(context.Context) (*broker.Profile, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout+requestTimeout)
	defer cancel()

	profile, err := brokerProfile(ctx, cfg, bc, local)
	return func(context.Context) (*broker.Profile, error) { return profile, err }
}

// runningNode returns the node's own entry in its status, or the zero value if the node does not respond.
func runningNode(ctx context.Context, cfg configs.Admin) status.Node {
	st, err := askStatus(ctx, cfg)
	if err != nil {
		return status.Node{}
	}
	return *st.AskedNode()
}

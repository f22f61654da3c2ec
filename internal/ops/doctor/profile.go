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
	"lockstep/internal/ops/admin"
)

// profileCheck reports where the broker differs from Kafka.
func profileCheck(profile func(ctx context.Context) (*broker.Profile, error)) Check {
	return Check{"differences from Kafka", func(ctx context.Context) []Finding {
		p, err := profile(ctx)
		if err != nil {
			return unknown("start the broker, then run doctor again", "the broker could not be examined: %v", err)
		}
		const next = "read docs/reference/brokers.md: it says which guarantees this weakens"
		out := ok("none that lockstep depends on; batches are pipelined")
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

// brokerProfile returns how the broker differs from Kafka, as reported by the running node. If the node is down, it probes the
// broker itself, and deletes the probe topics afterwards.
func brokerProfile(ctx context.Context, cfg configs.Config, bc broker.Config, own *broker.Admin) (*broker.Profile, error) {
	if p := runningNode(ctx, cfg.Admin).Broker.Profile; p != nil {
		if p.Transactions == broker.TransactionsDisabled() { // the operator's choice is no finding
			p.Transactions = broker.TransactionSupport{}
		}
		return p, nil
	}
	_, err := own.Topic(ctx, broker.ScratchTopic)
	fresh := errors.Is(err, broker.ErrNoTopic)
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
	out.Limitations, err = own.Limitations(ctx, "doctor")
	examined.Wait()
	if fresh && !slices.Contains(out.Limitations, broker.NoDeletion) {
		err = errors.Join(err, own.DeleteTopic(ctx, broker.ScratchTopic))
	}
	return &out, err
}

// examineAhead examines the broker before the checks of a move run, and returns a function with the result. It has more time than
// a check, because it must wait a whole requestTimeout to find that a broker never deletes a topic.
func examineAhead(ctx context.Context, cfg configs.Config, bc broker.Config, own *broker.Admin) func(context.Context) (*broker.Profile, error) {
	ctx, cancel := context.WithTimeout(ctx, limit+requestTimeout)
	defer cancel()

	profile, err := brokerProfile(ctx, cfg, bc, own)
	return func(context.Context) (*broker.Profile, error) { return profile, err }
}

// runningNode returns what the node reports of itself, nothing if it does not run.
func runningNode(ctx context.Context, cfg configs.Admin) status.Node {
	client, err := admin.OwnClient(cfg)
	if err != nil {
		return status.Node{}
	}
	defer client.Close()
	st, _, err := client.Status(ctx, cfg.Listen)
	if err != nil {
		return status.Node{}
	}
	for _, n := range st.Nodes {
		if n.ID == st.NodeID {
			return n
		}
	}
	return status.Node{}
}

func ownProfileCheck(cfg configs.Config, bc broker.Config, own *broker.Admin) Check {
	return profileCheck(func(ctx context.Context) (*broker.Profile, error) { return brokerProfile(ctx, cfg, bc, own) })
}

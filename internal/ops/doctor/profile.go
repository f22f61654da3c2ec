package doctor

import (
	"context"

	"lockstep/internal/broker"
)

// ProfileCheck reports where the broker differs from Kafka.
func ProfileCheck(profile func(ctx context.Context) (*broker.Profile, error)) Check {
	return Check{"differences from Kafka", func(ctx context.Context) []Finding {
		p, err := profile(ctx)
		if err != nil {
			return unknown("start the broker, then run doctor again", "the broker could not be examined: %v", err)
		}
		const next = "read docs/brokers.md: it says which guarantees this weakens"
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

package migrate

import (
	"context"

	"lockstep/internal/adopt/decisions"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
)

// findPartial returns the committed transactions of which the broker may have only a part.
func (l *departure) findPartial(ctx context.Context, kept standalone.State) (partial []decisions.Partial, err error) {
	hadOneNode := len(kept.Members) == 1 && kept.Incomplete == ""
	err = l.retry(ctx, firstNodesWithin, func() error { // a broker that has just started may still be loading its logs
		return l.withBroker(func(b *broker.Admin) (err error) {
			partial, err = kept.Decisions.FindPartial(ctx, b, hadOneNode)
			return err
		})
	})
	return partial, err
}

func (l *departure) sayTransactions(partial []decisions.Partial) {
	l.say("Each transaction whose commit the broker has stored is finished, with its offsets. Other open transactions are aborted.")
	for _, p := range partial {
		for _, line := range p.Warning() {
			l.say("%s", line)
		}
	}
}

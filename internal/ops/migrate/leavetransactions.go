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
		if p.ID == "" {
			l.say("Take care: the broker was catching up, and may have only a part of committed transactions in %q and other partitions. "+
				"Their transactional ids and groups are not known.", p.Partitions)
			continue
		}

		l.say("Take care: the broker may have only a part of what the transactional id %q has committed. Records may be missing in %q.", p.ID, p.Partitions)
		if len(p.Groups) > 0 {
			l.say("  The groups %q continue behind the input of those transactions, and do not write the missing records again.", p.Groups)
		}
	}
}

package rebuild

import (
	"context"
	"errors"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// Replicas are the partitions that the applier writes. apply.Replicas describes the methods.
type Replicas interface {
	Find(tp fsm.TP) repair.Replica
	OfTopic(topic uint64) []repair.Replica
	Partitions() []repair.ScrubTarget
	Gaps(tp fsm.TP) repair.Gaps
	Conflicts() []repair.KeyConflict
	Restart(group uint32)
	RestartAll()
}

// Local is the local broker, with what this node knows about it. It implements repair.ScrubHost.
type Local struct {
	Broker   topics.Broker
	Topics   *topics.Keeper
	Notes    *notes.Tables
	Replicas Replicas
	Changes  *watch.Index // grows when the state of a replica changes
	Log      hclog.Logger
}

// Partitions implements repair.ScrubHost.
func (l *Local) Partitions() []repair.ScrubTarget { return l.Replicas.Partitions() }

// CheckTopic implements repair.ScrubHost.
func (l *Local) CheckTopic(ctx context.Context, tp fsm.TP) {
	replica := l.Replicas.Find(tp)
	if replica == nil {
		return
	}
	before, _, served := replica.View()
	if !l.isReplaced(ctx, replica) || !served {
		return
	}
	if now, _, serves := replica.View(); !serves || now != before {
		return
	}

	l.Log.Named("scrub").Warn("the broker's topic is not the one that this node created: reconnecting its partitions", "topic", replica.Topic())
	for _, other := range l.Replicas.OfTopic(tp.Topic) {
		other.Reconnect("the broker's topic was deleted or replaced")
	}
}

// isReplaced reports whether the broker is known to lack the topic that this node has created for a replica.
func (l *Local) isReplaced(ctx context.Context, replica repair.Replica) bool {
	b, bound := l.Topics.Binding(replica.TP().Topic)
	info, err := l.Broker.Topic(ctx, replica.Topic())
	if err != nil {
		return errors.Is(err, broker.ErrNoTopic)
	}
	return !bound || info.UUID != b.UUID
}

// ForgetDeletedTopics implements repair.ScrubHost.
func (l *Local) ForgetDeletedTopics() {
	for _, topic := range l.Notes.Quarantines.Topics() {
		if b, _ := l.Topics.Binding(topic); !b.Gone {
			continue
		}
		if err := l.Notes.Quarantines.EndTopic(topic); err != nil {
			l.Log.Warn("cannot delete the quarantines of a deleted topic", "error", err)
			return
		}
	}
}

package requests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// These are the steps with which a restore takes a topic from its running clients; see fsm.Pause.

// PauseTopic pauses a topic's producers, and returns the topic's revision once all its Raft groups have it. When it returns, no
// transaction has records in the topic that is not completed.
func (rq *Requests) PauseTopic(ctx context.Context, topic uint64) (revision uint64, err error) {
	if revision, err = rq.setPause(ctx, topic, 0, 0); err != nil {
		return 0, err
	}

	// Only the transactions that exist now can have records in the topic. They may need to write more before they can commit.
	var below uint64
	rq.node.Catalog().Read(func(g *fsm.Group) { below = g.Catalog.Transactions.NextNumber(g.Recovery) })
	for rq.hasTransactions(topic, below) {
		if revision, err = rq.setPause(ctx, topic, below, revision); err != nil {
			return 0, err
		}
		for rq.hasTransactions(topic, below) {
			if !watch.Pause(ctx, retryEvery) {
				return 0, errors.New("a transaction that writes to the topic does not end: kafka-transactions.sh lists the open ones")
			}
		}
		if revision, err = rq.setPause(ctx, topic, 0, revision); err != nil {
			return 0, err
		}
	}
	return revision, nil
}

// setPause begins a pause, or continues the one of the given revision. If that was ended in between, a later transaction may have
// written to the topic.
func (rq *Requests) setPause(ctx context.Context, topic, transactionsBelow, continues uint64) (revision uint64, err error) {
	pause := &fsm.Pause{Node: rq.cfg.Self, TransactionsBelow: transactionsBelow}
	r, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindPauseTopic, fsm.PauseTopic{Topic: topic, Pause: pause})
	if err != nil {
		return 0, err
	}
	if continues != 0 && r.Revision != continues+1 {
		return 0, errors.New("the pause was interrupted, or the topic's configs have changed")
	}
	return r.Revision, rq.awaitConfigured(ctx, topic, r.Revision)
}

// hasTransactions reports whether a transaction with a lower number has added a partition of the topic, and is not completed.
func (rq *Requests) hasTransactions(topic, below uint64) (has bool) {
	inTopic := func(tp fsm.TP) bool { return tp.Topic == topic }
	rq.node.Catalog().Read(func(g *fsm.Group) {
		for t := range g.Catalog.Transactions.Uncompleted() {
			has = has || t.Current.Number < below && slices.ContainsFunc(t.Partitions, inTopic)
		}
	})
	return has
}

// LastBatches returns the batches that a topic's producers may retry, once this node has applied the given revision of the topic.
func (rq *Requests) LastBatches(ctx context.Context, topic, revision uint64) (fsm.LastBatches, error) {
	var groups []uint32
	rq.node.Catalog().Read(func(g *fsm.Group) {
		if t := g.Catalog.Topics[topic]; t != nil {
			groups = slices.Compact(slices.Sorted(slices.Values(t.Groups)))
		}
	})

	all := make(fsm.LastBatches)
	for _, id := range groups {
		for !rq.addLastBatches(all, id, topic, revision) {
			if !watch.Pause(ctx, retryEvery) {
				return nil, fmt.Errorf("this node is behind in Raft group %d: %w", id, context.Cause(ctx))
			}
		}
	}
	return all, nil
}

// addLastBatches reports whether this node has the topic's revision in a Raft group, and adds that group's batches if so.
func (rq *Requests) addLastBatches(all fsm.LastBatches, group uint32, topic, revision uint64) (applied bool) {
	rq.node.Group(group).Read(func(g *fsm.Group) {
		if o := g.Topics[topic]; o != nil && o.Revision >= revision {
			maps.Copy(all, g.LastBatches(topic))
			applied = true
		}
	})
	return applied
}

// ResumeTopic ends a topic's pause. A DeletePaused whose outcome is unknown cannot take effect afterwards.
func (rq *Requests) ResumeTopic(ctx context.Context, topic uint64) error {
	_, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindPauseTopic, fsm.PauseTopic{Topic: topic})
	return err
}

// DeletePaused begins the deletion of a topic, if it has been paused ever since the condition's revision.
func (rq *Requests) DeletePaused(ctx context.Context, topic uint64, condition fsm.ForRestore) error {
	published, _ := rq.view.Published()
	_, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: topic, Term: published.HighestTerm(), ForRestore: &condition})
	return err
}

// The names of groups are bytes, because they need not be valid UTF-8.
var removeMembersCall = peercall.NewMethod[[][]byte, peercall.None](transport.MethodRemoveMembers, "a request to remove members of groups")

var errNoCoordinator = errors.New("the consumer groups have no coordinator at the moment")

// RemoveMembers removes all members of some consumer groups. They join again, and continue at the committed offsets.
func (rq *Requests) RemoveMembers(ctx context.Context, groups [][]byte) (err error) {
	switch leader := rq.node.Catalog().Leader.Get(); leader {
	case 0:
		err = errNoCoordinator
	case rq.cfg.Self:
		_, err = rq.removeMembersHere(ctx, groups)
	default:
		_, err = removeMembersCall.Ask(ctx, rq.node, leader, groups)
	}
	return err
}

func (rq *Requests) removeMembersHere(ctx context.Context, groups [][]byte) (none peercall.None, _ error) {
	c := rq.GroupCoordinator()
	if c == nil {
		return none, errNoCoordinator
	}

	removed := make(chan bool, len(groups))
	for _, group := range groups {
		c.RemoveAllMembers(string(group), func(committed bool) { removed <- committed })
	}
	for range groups {
		select {
		case committed := <-removed:
			if !committed {
				return none, errNoCoordinator
			}
		case <-ctx.Done():
			return none, context.Cause(ctx)
		}
	}
	return none, nil
}

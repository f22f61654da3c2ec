package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/proxy"
)

// notedCommits are the partitions that a consumer group has committed since a deletion began.
type notedCommits struct {
	by         int // number of deletions that use it
	partitions map[fsm.TP]bool
}

// note records a commit before it is queued. The caller holds q.mu.
func (q *committer) note(commit *fsm.OffsetCommit) {
	noted := q.noted[commit.Group]
	if noted == nil {
		return
	}
	for i := range commit.Offsets {
		noted.partitions[commit.Offsets[i].TP] = true
	}
}

// committedMeanwhile says whether one of the partitions was committed since NoteCommits; nil
// stands for any partition. The caller holds q.mu.
func (q *committer) committedMeanwhile(group string, partitions []fsm.TP) bool {
	noted := q.noted[group]
	if noted == nil {
		return false
	}
	if partitions == nil {
		return len(noted.partitions) > 0
	}
	return slices.ContainsFunc(partitions, func(tp fsm.TP) bool { return noted.partitions[tp] })
}

// NoteCommits implements proxy.ConsumerGroups.
func (c *Requests) NoteCommits(group string) (done func()) {
	q := &c.commits
	q.mu.Lock()
	defer q.mu.Unlock()
	noted := q.noted[group]
	if noted == nil {
		noted = &notedCommits{partitions: make(map[fsm.TP]bool)}
		q.noted[group] = noted
	}
	noted.by++
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if noted.by--; noted.by == 0 {
			delete(q.noted, group)
		}
	}
}

// deletionNumber waits for earlier commits and returns the proposal number of a deletion. It
// refuses the deletion if the consumer group has committed since NoteCommits. A later commit
// has a higher number, so the catalog refuses a deletion that arrives after it.
func (q *committer) deletionNumber(ctx context.Context, group string, partitions []fsm.TP) (int64, error) {
	if err := q.await(ctx); err != nil {
		return 0, err
	}
	last := q.lastProposalNumber()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.committedMeanwhile(group, partitions) {
		return 0, &proxy.KafkaError{Code: kerr.NotCoordinator.Code, Message: "the group has committed meanwhile"}
	}
	return q.numberAbove(last), nil
}

// DeleteGroup implements proxy.ConsumerGroups.
func (c *Requests) DeleteGroup(ctx context.Context, group string, epoch int64) error {
	number, err := c.commits.deletionNumber(ctx, group, nil)
	if err != nil {
		return err
	}
	_, err = c.Submit(ctx, fsm.CatalogGroup, fsm.KindDeleteGroup,
		fsm.DeleteGroup{Group: []byte(group), Slot: proxy.GroupSlot(group, fsm.CoordinatorSlots), Epoch: epoch, ProposalNumber: number})
	return err
}

// DeleteOffsets implements proxy.ConsumerGroups.
func (c *Requests) DeleteOffsets(ctx context.Context, group string, epoch int64, partitions []proxy.TopicPartition) error {
	a := fsm.DeleteOffsets{Group: []byte(group), Slot: proxy.GroupSlot(group, fsm.CoordinatorSlots), Epoch: epoch,
		Partitions: make([]fsm.TP, 0, len(partitions))}
	for _, tp := range partitions {
		a.Partitions = append(a.Partitions, fsm.TP{Topic: tp.Topic, Partition: tp.Partition})
	}
	var err error
	if a.ProposalNumber, err = c.commits.deletionNumber(ctx, group, a.Partitions); err != nil {
		return err
	}
	_, err = c.Submit(ctx, fsm.CatalogGroup, fsm.KindDeleteOffsets, a)
	return err
}

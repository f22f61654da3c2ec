package requests

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/proxy"
)

// DeleteRecords implements proxy.Cluster.
func (rq *Requests) DeleteRecords(ctx context.Context, topic *proxy.Topic, partition int32, offset int64) (int64, error) {
	g := rq.view.GroupOf(topic.ID, partition)
	if g == nil {
		return 0, &proxy.KafkaError{Code: kerr.UnknownTopicOrPartition.Code}
	}
	if offset == -1 { // the log end offset, as the leader knows it
		var err error
		if offset, err = rq.EndOffset(ctx, topic, partition, true); err != nil {
			return 0, err
		}
	}
	tp := fsm.TP{Topic: topic.ID, Partition: partition}
	r, err := rq.Submit(ctx, g.ID, fsm.KindLogStart, fsm.LogStart{TP: tp, Offset: offset})
	var ke *proxy.KafkaError
	switch {
	case errors.As(err, &ke) && ke.Code == kerr.NotController.Code:
		return 0, &proxy.KafkaError{Code: kerr.NotLeaderForPartition.Code, Message: "the partition has no leader that can be reached"}
	case err != nil:
		return 0, err
	}
	start := max(r.BaseOffset, offset) // the result has no offset if another node leads by now
	started := make(chan error, 1)
	rq.applier.WhenVisible(tp, start, func(err error) { // the applier knows the partition by then
		if err != nil {
			started <- err
			return
		}
		rq.applier.WhenStarted(tp, start, func(err error) { started <- err })
	})
	select {
	case err := <-started:
		if err != nil {
			return 0, &proxy.KafkaError{Code: kerr.NotLeaderForPartition.Code, Message: err.Error()}
		}
		return start, nil
	case <-ctx.Done():
		return 0, &proxy.KafkaError{Code: kerr.RequestTimedOut.Code, Message: "the records are deleted, but not on this node's broker in time"}
	case <-rq.ctx.Done():
		return 0, errClosing
	}
}

// LogStart implements proxy.Cluster.
func (rq *Requests) LogStart(p proxy.TopicPartition) (start int64) {
	if g := rq.view.GroupOf(p.Topic, p.Partition); g != nil {
		start, _, _ = monitor.CommittedOffsets(g, fsm.TP(p))
	}
	return start
}

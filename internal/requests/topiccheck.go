package requests

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// A topic that a broker permanently rejects gets no leaders. So creation is validated with all brokers first. If the new topic
// still gets no leaders, the check is repeated, because a broker may have been down or reconfigured. If a broker rejects the
// topic then, the topic is deleted.

const (
	// topicCheckTimeout bounds the checks with the brokers before a topic is created.
	topicCheckTimeout = 2 * time.Second
	// busyBrokerTimeout bounds the last check, for which no client waits.
	busyBrokerTimeout = time.Minute
	// leaderlessFor is how long a new topic may have no leaders before the brokers are checked again.
	leaderlessFor = 3 * time.Second
	// maxLeaderlessToWait is how many partitions brokers can create quickly. Above it, CreateTopics does not wait.
	maxLeaderlessToWait = 100
)

// validateWithBrokers rejects a topic that a broker would reject. It also rejects a name under which a broker has records from
// before Lockstep, because the client would not expect those records to be set aside. A broker that times out is ignored,
// provided that its topics have been listed once.
func (rq *Requests) validateWithBrokers(ctx context.Context, spec proxy.TopicSpec) error {
	if rq.topics == nil || rq.node.TopicNamed(spec.Name) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, topicCheckTimeout)
	defer cancel()
	refused := make(chan *proxy.KafkaError, 1)
	go func() { refused <- rq.topics.Obstacle(ctx, spec) }()
	if why := cmp.Or(rq.topics.CheckName(ctx, spec.Name), <-refused); why != nil {
		return why
	}
	return nil
}

// awaitCreated waits until the Raft groups have a new topic's partitions; the brokers create them asynchronously. Unless the
// brokers are busy, it also waits briefly for leaders, which saves the client a retry. If a broker turns out to reject the topic,
// the topic is deleted.
func (rq *Requests) awaitCreated(ctx context.Context, id uint64, spec proxy.TopicSpec) error {
	if err := rq.AwaitPartitions(ctx, id, spec.Name, int(spec.Partitions)); err != nil {
		return err
	}
	wait := leaderlessFor
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // respond before the client times out
	}
	moment, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	verdict := make(chan error, 1)
	go rq.checkAgain(id, spec, wait, verdict)

	err := rq.awaitTopic(moment, id, func(s *clientview.Published) bool {
		t := s.Topic(id, spec.Name)
		return t != nil && t.Leaderless() == 0 || s.Leaderless() > maxLeaderlessToWait
	})
	if err == nil || moment.Err() == nil {
		return err
	}

	var late <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok {
		late = time.After(time.Until(deadline) / 2)
	}
	select {
	case err := <-verdict:
		return err
	case <-late:
		return nil
	}
}

// checkAgain validates a new topic with the brokers again if it has no leaders after the wait, and sends the result for the client.
// It outlives the request, because a partition seems to have a leader until that leader announces that its broker lacks it.
func (rq *Requests) checkAgain(id uint64, spec proxy.TopicSpec, wait time.Duration, verdict chan<- error) {
	if rq.topics == nil || !watch.Pause(rq.ctx, wait) {
		verdict <- nil
		return
	}

	ask, cancel := context.WithTimeout(rq.ctx, topicCheckTimeout)
	defer cancel()
	err := rq.removeIfRefused(ask, id, spec)
	verdict <- err
	if err != nil || ask.Err() == nil {
		return
	}

	// A broker that was too busy to respond has not accepted the topic.
	ask, cancel = context.WithTimeout(rq.ctx, busyBrokerTimeout)
	defer cancel()
	_ = rq.removeIfRefused(ask, id, spec)
}

// removeIfRefused deletes a new topic that lacks leaders if a broker rejects it, even if the client was told that it was created.
func (rq *Requests) removeIfRefused(ctx context.Context, id uint64, spec proxy.TopicSpec) error {
	published, _ := rq.view.Published()
	if t := published.Topic(id, spec.Name); t == nil || t.Leaderless() == 0 {
		return nil
	}
	why := rq.topics.Obstacle(ctx, spec)
	if why == nil {
		return nil
	}
	if err := rq.removeUnwritten(id, spec.Name); err != nil {
		why.Message += "; the topic was created anyway and stays, for " + err.Error()
		return why
	}
	rq.log.Warn("deleted a new topic that a broker refuses", "topic", spec.Name, "topic-id", id, "error", why)
	return why
}

// removeUnwritten deletes a new topic that no client can have written to.
func (rq *Requests) removeUnwritten(id uint64, name string) error {
	if err := rq.catchUpWithLeaders(id, name); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(rq.ctx, submitTimeout)
	defer cancel()
	return rq.submitDeletion(ctx, id, func() error { return rq.mayHaveRecords(id, name) })
}

// catchUpWithLeaders waits until this node has applied what the leaders of a topic's Raft groups have announced. The topic may
// have been served for a while, and a node that lags behind a group, or does not hold it, would not see those records.
func (rq *Requests) catchUpWithLeaders(id uint64, name string) error {
	published, _ := rq.view.Published()
	if err := published.MayHaveRecords(id, name); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(rq.ctx, topicCheckTimeout)
	defer cancel()
	announced := rq.view.Announcements()
	for n := range published.Topic(id, name).Partitions {
		g := rq.view.GroupOf(id, int32(n))
		if g == nil || announced[published.Leaders[g.ID]] == nil {
			return errors.New("its leaders are not known")
		}
		report := &announced[published.Leaders[g.ID]].Groups[g.ID]
		if _, err := g.Log().Applied().Wait(ctx, report.AppliedIndex); err != nil {
			return errors.New("other nodes may have records of it")
		}
	}
	return nil
}

// mayHaveRecords returns nil if no node serves a topic, and this node's state machines have no record of it.
func (rq *Requests) mayHaveRecords(id uint64, name string) error {
	published, _ := rq.view.Published()
	if err := published.MayHaveRecords(id, name); err != nil {
		return err
	}
	for _, g := range rq.node.Groups() {
		written := false
		g.Read(func(s *fsm.Group) {
			for p := range s.PartitionsOf(id) {
				written = written || p.NextOffset > 0
			}
		})
		if written {
			return errors.New("it has records")
		}
	}
	return nil
}

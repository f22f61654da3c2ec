package requests

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/proxy"
)

// If a broker permanently refuses a topic, the topic has no leader. So all brokers are asked before the topic is
// created. If it gets no leaders they are asked again, because some may not have responded, or have changed since. If
// one then refuses the topic, it is deleted again.

const (
	// guardTimeout bounds the checks with the brokers before a topic is created.
	guardTimeout = 2 * time.Second
	// leaderlessFor is how long a new topic may have no leaders before the brokers are asked
	// again.
	leaderlessFor = 3 * time.Second
	// fewLeaderless is how many partitions brokers create quickly. If more have no leader, CreateTopics does not wait
	// for leaders.
	fewLeaderless = 100
)

// checkBrokersTake refuses a topic that a broker would refuse. It also refuses a name under which a broker holds
// records from before Lockstep: the client would not expect them to be kept aside. Brokers that do not respond in time
// are ignored, once their topics were first listed.
func (c *Requests) checkBrokersTake(ctx context.Context, spec proxy.TopicSpec) error {
	if c.topics == nil || c.node.TopicNamed(spec.Name) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	refused := make(chan *proxy.KafkaError, 1)
	go func() { refused <- c.topics.Obstacle(ctx, spec) }()
	if why := cmp.Or(c.topics.CheckName(ctx, spec.Name), <-refused); why != nil {
		return why
	}
	return nil
}

// awaitDecided waits until a new topic's groups have it: then it is decided, and brokers get it in their own time. If
// they are not busy, it also waits a moment for the leaders, which spares the client a retry. If a broker turns out to
// refuse the topic, it is deleted again.
func (c *Requests) awaitDecided(ctx context.Context, id uint64, spec proxy.TopicSpec) error {
	if err := c.AwaitPartitions(ctx, id, spec.Name, int(spec.Partitions)); err != nil {
		return err
	}
	led, wait := false, leaderlessFor
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // respond before the client times out
	}
	moment, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	err := c.awaitTopic(moment, id, func(s *monitor.Published) bool {
		t := s.Topic(id, spec.Name)
		led = t != nil && leaderless(t) == 0
		return led || brokersBusy(s.View)
	})
	switch {
	case led, err != nil && moment.Err() == nil:
		return err
	case c.topics == nil:
		return nil
	}
	refused := make(chan error, 1)
	go func() { refused <- c.removeIfRefused(id, spec) }()
	var late <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok {
		late = time.After(time.Until(deadline) / 2)
	}
	select {
	case err := <-refused:
		return err
	case <-late:
		return nil
	}
}

// removeIfRefused deletes a new topic if a broker refuses it, also if the client has its response.
func (c *Requests) removeIfRefused(id uint64, spec proxy.TopicSpec) error {
	ask, cancel := context.WithTimeout(c.ctx, guardTimeout)
	defer cancel()
	why := c.topics.Obstacle(ask, spec)
	if why == nil {
		return nil
	}
	if err := c.removeUnwritten(id, spec.Name); err != nil {
		why.Message += "; the topic was created anyway and stays, for " + err.Error()
		return why
	}
	c.log.Warn("deleted a new topic that a broker refuses", "topic", spec.Name, "topic-id", id, "error", why)
	return why
}

func leaderless(t *proxy.Topic) (n int) {
	for i := range t.Partitions {
		if t.Partitions[i].Leader < 0 {
			n++
		}
	}
	return n
}

// brokersBusy reports whether so many partitions wait for their brokers that a new one may wait long.
func brokersBusy(v *proxy.View) bool {
	n := 0
	for _, t := range v.Topics {
		n += leaderless(t)
	}
	return n > fewLeaderless
}

// removeUnwritten deletes a new topic that no client can have written to.
func (c *Requests) removeUnwritten(id uint64, name string) error {
	published, _ := c.view.Published()
	if err := published.MayHaveRecords(id, name); err != nil {
		return err
	}
	for _, g := range c.node.Groups() {
		written := false
		g.Read(func(s *fsm.Group) {
			for tp, p := range s.Partitions {
				written = written || tp.Topic == id && p.NextOffset > 0
			}
		})
		if written {
			return errors.New("it has records")
		}
	}
	ctx, cancel := context.WithTimeout(c.ctx, submitTimeout)
	defer cancel()
	_, err := c.Submit(ctx, fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: id})
	return err
}

//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// startQueues has a share group read the topics with merges, transactions, compaction and deletion.
func (x *chaos) startQueues() {
	topics, compacted := []string{x.l.topics[1].name}, []string{keysTopic.name}
	if x.tx != nil {
		topics = append(topics, mixedTopic.name, keysTopic.name)
	}
	for _, topic := range x.d.topics {
		if topics = append(topics, topic.name); topic.first.Compact {
			compacted = append(compacted, topic.name)
		}
	}
	g := shares.New(x.t, x.c, x.log, topics...)
	g.Run()
	x.drain = func() {
		ctx, cancel := context.WithTimeout(x.t.Context(), 2*time.Minute+x.cfg.Duration/4)
		defer cancel()
		if err := g.Finish(ctx, compacted...); err != nil {
			x.l.fatal("the share group: %v", err)
		}
	}
}

func (c *chaosConfig) queuesNeed() check.Queues {
	if c.Duration < time.Minute {
		return check.Queues{Accepted: 100}
	}
	// Only Kafka can be told to allow locks that a hanging member outlasts.
	return check.Queues{Accepted: 1000, Released: 20, Rejected: 20, Abandoned: 1, AtLimit: 1, Refused: harness.BoolInt(c.Broker == "kafka")}
}

func withQueue(m *mutantRun) {
	m.sendUntil(3)
	m.queue = shares.New(m.t, m.c, m.log, m.topic.name)
}

// holder returns a session that has records from a node.
func (m *mutantRun) holder(n *harness.Node) (s *shares.Session) {
	harness.WaitFor(m.t, "records of the queue", 5*time.Second, func(ctx context.Context) error {
		s = m.queue.Session(n)
		if err := s.Fetch(ctx, 100, nil); !s.Holds() {
			s.Close()
			return errors.Join(errors.New("none yet"), err)
		}
		return nil
	})
	return s
}

func (m *mutantRun) accept(s *shares.Session) {
	ctx, cancel := context.WithTimeout(m.ctx, time.Second)
	defer cancel()
	_ = s.Acknowledge(ctx, shares.All(check.Accept)) // the history has the outcome
	s.Close()
}

// The leader alone takes an accept in, and dies.
var acceptBeforeCommit = mutantCase{name: "accept-before-commit", prepare: withQueue, run: func(m *mutantRun) {
	leader := m.leader()
	s := m.holder(leader)
	undo := m.isolate(leader)
	m.accept(s)
	m.kill(leader)
	undo()
	m.sendUntil(1)
	leader.StartProxy(m.t)
}}

// A member accepts what it got in an earlier term of its node, and what another has accepted since.
var settleWithoutTerm = mutantCase{name: "settle-without-term", prepare: withQueue, run: func(m *mutantRun) {
	first := m.leader()
	second := m.c.Others(first.ID)[0]
	s := m.holder(first)
	first.Must(m.t, "transfer", "--group", "0", "--to", fmt.Sprint(second.ID))
	other := m.holder(second)
	for other.Holds() && other.Fetch(m.ctx, 100, shares.All(check.Accept)) == nil {
	}
	other.Close()
	second.Must(m.t, "transfer", "--group", "0", "--to", fmt.Sprint(first.ID))
	m.sendUntil(1)
	m.accept(s)
}}

// More is waiting than one read returns.
var shortReadIsHole = mutantCase{name: "short-read-is-hole", prepare: func(m *mutantRun) {
	m.c.CreateTopic(m.leader(), "backlog", 1)
	m.queue = shares.New(m.t, m.c, m.log, "backlog")
}, run: func(m *mutantRun) {
	for range 8 {
		if _, code, err := harness.RawProduce(m.ctx, m.leader().KafkaAddr(), "backlog", 0, harness.FixedBatch(strings.Repeat("x", 300<<10))); err != nil || code != 0 {
			m.t.Fatalf("error code %d, %v", code, err)
		}
	}
}}

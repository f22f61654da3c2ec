//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// droppedRecords has a share consumer lose a lock, and then release its record until that is dropped.
func (s *situations) droppedRecords() {
	n := s.c.Node(1)
	member := shares.New(s.t, s.c, check.NewLog(io.Discard, check.New(check.Need{})), watched).Session(n)
	defer member.Close()
	harness.WaitFor(s.t, "a lock to expire", time.Minute, func(ctx context.Context) (err error) {
		if !member.Holds() {
			err = member.Fetch(ctx, 1, nil)
		}
		return cmp.Or(err, s.seen.moved("lockstep_share_expired_locks_total"), s.seen.moved("lockstep_share_locks"))
	})
	harness.WaitFor(s.t, "a record to be dropped", time.Minute, func(ctx context.Context) error {
		return cmp.Or(member.Fetch(ctx, 1, shares.All(check.Release)), s.seen.moved("lockstep_share_dropped_records_total"))
	})
	member.Close()
	dropped := alert{name: "LockstepShareRecordsDropped", of: n}
	s.prom.waitFiring(time.Minute, dropped)
	s.prom.waitGone(2*time.Minute, dropped)
}

// stuckDeadLetters has a share consumer reject a record while the dead-letter topic is missing. Then the group does without one.
func (s *situations) stuckDeadLetters() {
	n := s.c.Node(1)
	group := shares.New(s.t, s.c, check.NewLog(io.Discard, check.New(check.Need{})), watched)
	sendLettersTo := func(topic string) {
		harness.WaitFor(s.t, "the group's dead-letter topic", time.Minute, func(ctx context.Context) error {
			return shares.Configure(ctx, n.KafkaAddr(), shares.Name, "errors.deadletterqueue.topic.name", topic)
		})
	}

	sendLettersTo("dlq.missing")
	harness.WaitFor(s.t, "a record to be rejected", time.Minute, func(ctx context.Context) error {
		member := group.Session(n)
		defer member.Close()

		err := member.Fetch(ctx, 1, nil)
		if err != nil || !member.Holds() {
			return cmp.Or(err, errors.New("no record is delivered"))
		}
		return member.Acknowledge(ctx, shares.All(check.Reject))
	})

	stuck := alert{name: "LockstepDeadLettersStuck", labels: series{"share_group": shares.Name}}
	s.prom.waitFiring(90*time.Second, stuck)
	sendLettersTo("")
	s.prom.waitGone(time.Minute, stuck)
	s.c.WaitHealthy()
}

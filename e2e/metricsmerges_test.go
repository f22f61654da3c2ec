//go:build e2e

package e2e

import (
	"context"
	"errors"
	"time"

	"lockstep/e2e/harness"
)

// repeatedInAMerge has a producer send each batch twice, without waiting for a response.
func (s *situations) repeatedInAMerge() {
	s.t.Helper()
	to := harness.TopicPartition{Topic: "merged"}
	s.c.CreateTopic(s.c.Node(1), to.Topic, 1)
	harness.WaitFor(s.t, "a repeat in a merged batch", time.Minute, func(ctx context.Context) error {
		addr, err := s.c.LeaderAddr(ctx, to.Topic, 0, 1)
		if err != nil {
			return err
		}
		id, err := harness.ProducerID(ctx, addr)
		if err != nil {
			return err
		}
		var batches [][]byte
		for i := range int32(8) {
			batches = append(batches, harness.Batch{ProducerID: id, Sequence: i / 2, Values: []string{"small"}}.Encode())
		}
		conn := harness.KeptConn{Addr: addr}
		defer conn.Close()
		_, err = conn.Burst(ctx, to, 5*time.Second, batches...)
		return errors.Join(err, s.seen.moved("lockstep_raft_merged_repeats_total"))
	})
}

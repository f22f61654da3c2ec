//go:build e2e

package e2e

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// fetchSessions has a consumer open sessions, and asks for one that is too large.
func (s *situations) fetchSessions() {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(s.c.Node(1).KafkaAddr()), kgo.ConsumeTopics(watched))
	if err != nil {
		s.t.Fatal(err)
	}
	defer consumer.Close()
	all := kmsg.FetchRequestTopic{Topic: watched, Partitions: make([]kmsg.FetchRequestTopicPartition, 40_000)}
	for i := range all.Partitions {
		all.Partitions[i].Partition = watchedPartitions + int32(i)
	}
	large := &kmsg.FetchRequest{Version: 11, ReplicaID: -1, Topics: []kmsg.FetchRequestTopic{all}}
	if resp, err := harness.RawCall[*kmsg.FetchResponse](s.ctx, s.c.Node(1).KafkaAddr(), large); err != nil || resp.SessionID != 0 {
		s.t.Errorf("a session of %d partitions is not denied: %v", len(all.Partitions), err)
	}
	harness.WaitFor(s.t, "fetch sessions", time.Minute, func(context.Context) error {
		return errors.Join(s.seen.moved("lockstep_fetch_sessions"), s.seen.moved("lockstep_fetch_session_bytes"),
			s.seen.moved("lockstep_fetch_sessions_denied_total"))
	})
}

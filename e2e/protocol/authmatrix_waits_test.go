//go:build e2e

package protocol

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// One principal sends the requests that wait, because each takes longWait. It may read the empty topic, but not the other one.
// The denial names its host, so the node must find it without the broker.
const (
	waitingPrincipal = "denied_here"
	emptyTopic       = harness.OwnName + "-grow"
)

func authFetchWaits(s *authScript) {
	if s.m.as[0].user != waitingPrincipal {
		return
	}
	idle, denied := fetchRequest(emptyTopic, 0, 0), fetchRequest(harness.OtherName, 0, 0)
	s.add("a wait beside a denied topic", waitingFetch(idle, denied)).held = true
	s.add("a wait for a denied topic only", waitingFetch(denied))
}

func authShareFetchWaits(s *authScript) {
	if s.m.as[0].user != waitingPrincipal {
		return
	}
	const group = harness.OwnName + "-shared"
	err := s.m.onBoth(func(i int) error {
		resp, err := adminCall[*kmsg.AlterShareGroupOffsetsResponse](s.m, i, 0, alterShareOffsets(group, emptyTopic))
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	if err != nil {
		s.m.t.Fatal(err)
	}

	add := func(name string, topics ...string) *authCase {
		c := s.add(name, nil)
		c.build = func(side *harness.Side) kmsg.Request {
			req := (&sharer{group: group}).fetch(1)
			req.Topics = nil
			for _, topic := range topics {
				req.Topics = append(req.Topics, kmsg.ShareFetchRequestTopic{TopicID: side.Normal.TopicIDs[topic], Partitions: make([]kmsg.ShareFetchRequestTopicPartition, 1)})
			}
			return req
		}
		return c
	}
	add("a wait beside a denied topic", emptyTopic, harness.OtherName).held = true
	add("a wait for a denied topic only", harness.OtherName)
}

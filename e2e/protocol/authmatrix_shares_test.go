//go:build e2e

package protocol

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func init() {
	maps.Copy(authScripts, map[int16]func(*authScript){
		int16(kmsg.ShareGroupHeartbeat): ofShareGroups(func(group string, topics ...string) kmsg.Request { return shareHeartbeat(group, 5, topics...) }),
		int16(kmsg.ShareGroupDescribe): ofShareGroups(func(group string, _ ...string) kmsg.Request {
			return &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{group}}
		}),
		int16(kmsg.ShareFetch): authShareFetch,
		int16(kmsg.ShareAcknowledge): ofShareGroups(func(group string, _ ...string) kmsg.Request {
			return (&sharer{group: group + "-ghost", epoch: 1}).acknowledge()
		}),
		int16(kmsg.DescribeShareGroupOffsets): ofShareGroups(describeShareOffsets),
		int16(kmsg.AlterShareGroupOffsets):    ofShareGroups(alterShareOffsets),
		int16(kmsg.DeleteShareGroupOffsets):   ofShareGroups(deleteShareOffsets),
	})
}

// ofShareGroups names consumer groups, so that a request that is allowed changes nothing.
func ofShareGroups(of func(group string, topics ...string) kmsg.Request) func(*authScript) {
	return func(s *authScript) {
		for _, group := range []string{harness.OwnName, harness.OtherName} {
			s.add("of "+group+", for its own topic", of(group, harness.OwnName))
			s.add("of "+group+", for four topics", of(group, fourTopics...))
		}
	}
}

func authShareFetch(s *authScript) {
	authShareFetchWaits(s)
	for _, group := range []string{harness.OwnName, harness.OtherName} {
		for _, topic := range []string{harness.OwnName, harness.OtherName} {
			c := s.add("of "+group+", for "+topic, nil)
			c.build = func(side *harness.Side) kmsg.Request {
				req := (&sharer{group: group, topic: side.Normal.TopicIDs[topic]}).fetch(1)
				req.MaxWaitMillis = 0
				return req
			}
			// Kafka leaves out a partition that is allowed and has no share-partition, unless its
			// share coordinator says so before the response is sent.
			c.same = func(d difference) bool {
				return d.field == "Topics" && d.kafka == "null" || d.kafka == "UNKNOWN_SERVER_ERROR" && d.ours == "UNKNOWN_TOPIC_OR_PARTITION"
			}
		}
	}
}

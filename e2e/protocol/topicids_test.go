//go:build e2e

package protocol

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// noteTopicIDs remembers the ids that a side gave its topics.
func noteTopicIDs(s *harness.Side, all *kmsg.MetadataResponse) {
	s.Normal.TopicIDs = make(map[string][16]byte)
	for _, t := range all.Topics {
		s.Normal.TopicIDs[*t.Topic] = t.TopicID
	}
}

// nameByIDs gives the topics of a Produce the ids that they have on a side, or ids that no topic has.
func nameByIDs(s *harness.Side, req kmsg.Request) {
	if produce, ok := req.(*kmsg.ProduceRequest); ok {
		produce.Topics = slices.Clone(produce.Topics)
		for i, t := range produce.Topics {
			sum := sha256.Sum256([]byte(t.Topic))
			produce.Topics[i].TopicID = cmp.Or(s.Normal.TopicIDs[t.Topic], [16]byte(sum[:16]))
		}
	}
}

// nameAgain puts the names of a Produce's topics into its response, whose order is not compared.
func nameAgain(req kmsg.Request, resp kmsg.Response) {
	if produced, ok := resp.(*kmsg.ProduceResponse); ok {
		for i, t := range produced.Topics {
			for _, asked := range req.(*kmsg.ProduceRequest).Topics {
				if t.Topic == "" && asked.TopicID == t.TopicID {
					produced.Topics[i].Topic = asked.Topic
				}
			}
		}
	}
}

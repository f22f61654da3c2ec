package server

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// A topic that is written again stays in the list of all topics. Clients such as franz-go would otherwise take it for deleted, and
// begin their sequences again. The restored partitions would then drop their new batches as retries.

// withRewritten adds those topics to the sorted names of all topics.
func withRewritten(v *proxy.View, names []string) []string {
	for name := range v.Adoption.Rewritten {
		if i, found := slices.BinarySearch(names, name); !found {
			names = slices.Insert(names, i, name)
		}
	}
	return names
}

// listRewritten gives such a topic partitions without leaders, as Kafka lists an offline topic. An error for the whole topic
// would make Java's listTopics wait.
func listRewritten(v *proxy.View, mt *kmsg.MetadataResponseTopic) {
	t, isRewritten := v.Adoption.Rewritten[*mt.Topic]
	if !isRewritten || mt.ErrorCode == 0 {
		return
	}

	mt.ErrorCode = 0
	mt.TopicID = t.KafkaID
	for n := range t.Partitions {
		p := kmsg.NewMetadataResponseTopicPartition()
		p.Partition = int32(n)
		p.Leader = -1
		p.ErrorCode = kerr.LeaderNotAvailable.Code
		mt.Partitions = append(mt.Partitions, p)
	}
}

package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/memory"
)

// habits are what a connection has shown of its client. The reader owns them; memory.Responses
// guards the claim, and the writer counts the fetches that it answers.
type habits struct {
	java     bool                                        // the client is Kafka's own, as far as ApiVersions tells
	sentAway map[proxy.TopicPartition]int64              // fetch offset at which the client was sent to a follower
	denied   map[proxy.TopicPartition]proxy.RefusedBatch // see noteDenial
	rules    *topicRules                                 // see rulesOf
	claim    memory.Claim                                // of its newest Fetch
	fetches  fetches
}

// noteSoftware recognises Kafka's Java client. It names itself from release 2.4 on. Releases 0.11 to
// 2.3 ask in version 1 or 2, and most other clients without a name in version 0.
func (h *habits) noteSoftware(req *kmsg.ApiVersionsRequest) {
	h.java = h.java || req.Version == 1 || req.Version == 2 || req.ClientSoftwareName == "apache-kafka-java"
}

// hidesEpochs reports whether the batches of a Fetch must have no leader epoch. Java's consumer
// commits with the epoch of the batch. In releases that fetch in version 11 it takes that for news if
// Metadata has named none: after each commit it stops fetching, and asks for Metadata.
func (r *request) hidesEpochs() bool { return r.c.habits.java && r.Version == 11 }

// batchEpoch returns the leader epoch of a partition's batches; p may be nil.
func (f *fetching) batchEpoch(p *fetchPart) int32 {
	switch {
	case f.noEpochs:
		return -1
	case p == nil:
		return 0
	}
	return max(0, p.topic.LeaderEpoch(p.partition))
}

// showEpochs follows kafkawire.ShowBatches, which has set the epochs to 0.
func (f *fetching) showEpochs(p *fetchPart, records []byte) {
	if epoch := f.batchEpoch(p); epoch != 0 {
		kafkawire.SetEpochs(records, epoch)
	}
}

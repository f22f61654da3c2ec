package server

import (
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/memory"
)

// clientState is what a connection remembers of its client. The reader owns it, except that memory.Responses guards
// claim, the writer counts Fetch responses, and anyone reads use.
type clientState struct {
	metadata metadataRequests
	use      atomic.Pointer[clientUse] // nil until the client has asked for more than a handshake

	java       bool                                        // Kafka's Java client, judging by ApiVersions
	redirected map[proxy.TopicPartition]int64              // fetch offset at which the client was redirected to a follower
	denied     map[proxy.TopicPartition]proxy.RefusedBatch // see noteDenial
	rules      *topicRules                                 // see rulesOf
	claim      memory.Claim                                // of its newest Fetch
	standsIn   time.Time                                   // when it connected to another node's floating address, or zero
	lastRead   time.Time                                   // from the socket
	fetches    fetches
	refresh    refresh
}

// noteSoftware detects Kafka's Java client, which sends its name from release 2.4 on. Releases 0.11 to 2.3 send ApiVersions 1 or
// 2, while most other unnamed clients send version 0.
func (s *clientState) noteSoftware(req *kmsg.ApiVersionsRequest) {
	s.java = s.java || req.Version == 1 || req.Version == 2 || req.ClientSoftwareName == "apache-kafka-java"
}

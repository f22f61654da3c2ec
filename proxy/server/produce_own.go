package server

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

// ownProduceVersion allows every codec.
const ownProduceVersion = 9

// Produce appends a batch on an operator's command, as if a client had sent it with acks=all. No ACL applies.
func (s *Server) Produce(name string, partition int32, records []byte, deadline time.Time) proxy.AppendResult {
	topic, code := s.cluster.View().Serves(name, partition)
	switch {
	case name == proxy.OffsetsTopic:
		return proxy.AppendResult{Code: kerr.InvalidTopicException.Code}
	case code != 0:
		return proxy.AppendResult{Code: code}
	case !s.settings.DefaultsKnown():
		return proxy.AppendResult{Code: kerr.NotLeaderForPartition.Code}
	case topic.Partitions[partition].Full:
		return proxy.AppendResult{Code: kerr.KafkaStorageError.Code, Message: "the brokers' disks have reached disk.reserve"}
	}

	rules := readRules(&s.settings, topic)
	if refused := rules.tooFewInSync(partition); refused != nil {
		return proxy.AppendResult{Code: refused.Code, Message: refused.Message}
	}

	limits := rules.limitsAt(&s.settings, partition, s.cluster.NowMs())
	limits.ProduceVersion = ownProduceVersion
	batch, refused := kafkawire.CheckPart(records, &limits)
	if refused != nil {
		return proxy.AppendResult{Code: refused.Code, Message: refused.Reason}
	}

	done := make(chan proxy.AppendResult, 1)
	s.producer.Append(topic, partition, batch, deadline, func(r proxy.AppendResult) { done <- r })
	return <-done
}

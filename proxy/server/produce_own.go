package server

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/adminapi"
)

// ownProduceVersion allows every codec.
const ownProduceVersion = 9

// Produce appends a batch of saved records or dead letters, as if a client had sent it with acks=all. No ACL applies.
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

// CreateTopic creates a topic with the default numbers of partitions and replicas. No ACL applies, and the caller has checked
// the name and the config.
func (s *Server) CreateTopic(ctx context.Context, name string, config map[string]string) error {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	spec, wrong := adminapi.NewTopic(&s.settings, s.cluster.View(), &t)
	if wrong != nil {
		return wrong
	}

	spec.Config = config
	return s.cluster.CreateTopic(ctx, spec)
}

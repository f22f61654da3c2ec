package foreigntopics

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// Obstacle is why a broker would permanently refuse a topic.
type Obstacle struct {
	Code    int16  `json:"code"` // Kafka error code
	Message string `json:"message"`
	// CollidesWith is a foreign topic on that broker whose name collides in Kafka ('.' and '_' count as equal).
	CollidesWith string `json:"held,omitempty"`
}

// Judge asks the broker whether it would create a topic. It returns nil if it would, or if that may change soon.
func (s *Scanner) Judge(ctx context.Context, name string, partitions int32, config map[string]string) (*Obstacle, error) {
	err := s.b.ValidateTopic(ctx, name, partitions, config)
	code, refused := broker.RefusesTopic(err)
	if !refused {
		return nil, err
	}
	out := &Obstacle{Code: code.Code, Message: code.Message}
	if out.Message == "" {
		out.Message = kerr.TypedErrorForCode(code.Code).Message
	}
	if code.Code != kerr.InvalidTopicException.Code {
		return out, nil
	}
	infos, err := s.b.Topics(ctx)
	if err != nil {
		return nil, fmt.Errorf("look for the topic in the way of %s: %w", name, err)
	}
	collides := false
	for _, info := range infos {
		if info.Name == name || kafkawire.FoldTopicName(info.Name) != kafkawire.FoldTopicName(name) {
			continue
		}
		collides = true
		if !s.owner.IsBound(info) {
			out.CollidesWith = info.Name
			return out, nil
		}
	}
	if collides {
		return nil, nil // the other topic is Lockstep's, and the catalog has deleted it already
	}
	return out, nil
}

package adopt

import (
	"context"

	"lockstep/internal/replica/foreigntopics"
)

// The tests that run whole nodes see this much of the inside.

func (a *Adopter) CheckTopicKnown(ctx context.Context, s *foreigntopics.Content, config map[string]string) error {
	return a.checkTopicKnown(ctx, s, config)
}

// Automatic returns the order of an adoption that no operator has asked for.
func Automatic(topic string) AdoptRequest { return AdoptRequest{Topic: topic, automatic: true} }

package adopt

import (
	"context"

	"lockstep/internal/replica/foreigntopics"
)

// scanned is a broker with one topic.
type scanned struct {
	ForeignTopics
	content foreigntopics.Content
}

func (s scanned) Scan(context.Context, string, uint64) (*foreigntopics.Content, error) {
	return &s.content, nil
}

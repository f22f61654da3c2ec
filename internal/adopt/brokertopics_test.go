package adopt

import (
	"context"
	"strings"
	"testing"

	"lockstep/fsm"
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

func TestOlderNodeAdoptsNoShareGroup(t *testing.T) {
	for _, c := range []struct{ share, upgraded, refused bool }{{true, false, true}, {true, true, false}, {false, false, false}} {
		topics := BrokerTopics{foreign: scanned{content: foreigntopics.Content{Offsets: []fsm.AdoptedOffset{{Share: c.share}}}}}
		got, err := topics.handleScan(t.Context(), scanQuery{Shares: c.upgraded})
		if err != nil || strings.Contains(got.Problem, "upgrade all nodes") != c.refused {
			t.Errorf("%+v: %+v, %v", c, got, err)
		}
	}
}

package doctor

import (
	"context"
	"strings"
	"testing"

	"lockstep/configs"
)

func TestOpenListenersAndAllowedClients(t *testing.T) {
	for entries, want := range map[string]struct {
		listener string
		severity Severity
		what     string
	}{
		"":                            {"A", Error, "open"},
		"A:cluster":                   {"B", Error, "open"},
		"A:cluster B:0.0.0.0/0":       {"B", Error, "open"},
		"A:cluster A:local B:cluster": {"A", Warning, "open; allowed_clients limits A to cluster, local"},
	} {
		cfg := configs.Config{Listeners: []configs.Listener{{Name: "A"}, {Name: "B"}}, AllowedClients: strings.Fields(entries)}
		listener := leastRestrictedListener(cfg)
		got := withAllowedClients(cfg, listener, Check{"", func(context.Context) []Finding { return []Finding{{Severity: Error, What: "open"}} }}).Run(t.Context())
		if listener != want.listener || got[0].Severity != want.severity || got[0].What != want.what {
			t.Errorf("%q: %s has %+v, want %+v", entries, listener, got, want)
		}
	}
}

package migrate

import (
	"strings"
	"testing"

	"lockstep/internal/adopt/standalone"
)

func TestForcedLeaveNamesTheGroupsThatNeedAttention(t *testing.T) {
	var out strings.Builder
	l := new(departure)
	l.Out = &out
	groups := map[string]standalone.Group{"bill\ning": {Outdated: "refused"}, "shop": {Outdated: "not served"}, "app": {Streams: true}}
	l.sayWhatIsMissing(standalone.State{Groups: groups}, nil, nil)

	for _, want := range []string{`"bill\ning": refused`, `"shop": not served`, `["app"] need Kafka 4.2.1`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s is missing in:\n%s", want, &out)
		}
	}
}

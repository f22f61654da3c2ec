package migrate

import (
	"strings"
	"testing"

	"lockstep/internal/adopt/decisions"
	"lockstep/internal/adopt/standalone"
)

func TestForcedLeaveNamesPartialTransactions(t *testing.T) {
	var out strings.Builder
	l := new(departure)
	l.Out = &out
	partial := []decisions.Partial{{Partitions: []string{"clicks/0"}}, {ID: "bill\ning", Partitions: []string{"invoices/2"}, Groups: []string{"shop"}}}
	l.sayWhatIsMissing(standalone.State{}, partial, nil)

	for _, want := range []string{`["clicks/0"] and other partitions`, `transactional id "bill\ning"`, `missing in ["invoices/2"]`, `groups ["shop"]`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s is missing in:\n%s", want, &out)
		}
	}
}

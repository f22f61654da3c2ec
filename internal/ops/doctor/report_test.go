package doctor

import (
	"strings"
	"testing"
	"time"
)

func TestReportLeadsWithWhatNeedsAttention(t *testing.T) {
	passed := Finding{Severity: OK, Check: "a", What: "fine"}
	pause := Finding{Severity: OK, Check: "a", What: "2 s", Pause: 2 * time.Second}
	mixed := []Finding{passed, {Severity: Unknown, Check: "b", What: "down"}, {Severity: Warning, Check: "c", What: "slow"},
		{Severity: Error, Check: "d", What: "full", Why: "no room", Next: "add space"}}
	const attention = "error d full\nwhy: no room\nnext: add space\nwarning c slow\nunknown b down\n"

	for name, c := range map[string]struct {
		found   []Finding
		verbose bool
		want    string
	}{
		"all is well": {[]Finding{passed, passed}, false, "2 of 2 checks passed; --verbose lists them\n"},
		"findings":    {mixed, false, attention + "1 of 4 checks passed; --verbose lists them\n"},
		"verbose":     {mixed, true, attention + "ok a fine\n1 of 4 checks passed\n"},
		"a migration": {[]Finding{passed, pause}, false, "ok a 2 s\n2 of 2 checks passed; --verbose lists them\n"},
	} {
		var out strings.Builder
		if err := PrintReport(&out, c.found, c.verbose); err != nil {
			t.Fatal(err)
		}

		got := ""
		for line := range strings.Lines(out.String()) {
			got += strings.Join(strings.Fields(line), " ") + "\n"
		}
		if got != c.want {
			t.Errorf("%s: got\n%swant\n%s", name, got, c.want)
		}
	}
	if mixed[0] != passed {
		t.Error("the caller's findings were reordered")
	}
}

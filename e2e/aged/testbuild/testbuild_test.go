package testbuild

import (
	"cmp"
	"os"
	"strings"
	"testing"
)

func TestOnlyLongDurationsAreScaled(t *testing.T) {
	for _, c := range []struct{ source, scaled string }{
		{"const a = time.Minute", "const a = (time.Minute / 10)"},
		{"const a = 7 * 24 * time.Hour", "const a = (7 * 24 * time.Hour / 10)"},
		{"var a = min(90*time.Second, b, time.Hour)", "var a = min((90*time.Second / 10), b, (time.Hour / 10))"},
		{"const a = fsm.MaxElapsedMs * time.Millisecond", "const a = (fsm.MaxElapsedMs * time.Millisecond / 10)"},
		{source: "const a = 59 * time.Second"},
		{source: "const a = 1000 * 1_000_000_000"},
		{source: "var a = b / time.Minute"},
		{source: "var a = days * 24 * time.Hour"},
		{source: "const forgetAfter = time.Hour"},
		{source: "var a = Groups{OffsetsRetention: time.Hour}"},
	} {
		const header = "package p\n"
		got, err := scaleDurations("p.go", []byte(header+c.source))
		if err != nil || string(got) != header+cmp.Or(c.scaled, c.source) {
			t.Errorf("%s became %q: %v", c.source, got, err)
		}
	}
}

// Whoever changes an edited line learns of it here, and not in a nightly run.
func TestTheTreeCanBeRewritten(t *testing.T) {
	files, err := rewritten(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}

	clock := string(files["internal/raft/proposer/clock.go"])
	if !strings.Contains(clock, "advanceRealClock") || !strings.Contains(clock, " / 10)") {
		t.Errorf("the proposer's clock is not both edited and scaled:\n%s", clock)
	}
}

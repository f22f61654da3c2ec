package shell

import (
	"os/exec"
	"testing"
)

// What is printed to be pasted into a shell is one command there.
func TestQuote(t *testing.T) {
	for _, s := range []string{"data/demo", "", "a b", "it's", "$HOME", "a;b", "é", "--x=1,2", "a\nb"} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf %s "+Quote(s)).Output()
		if err != nil || string(out) != s {
			t.Errorf("%q is %q in a shell, as %s: %v", s, out, Quote(s), err)
		}
	}
	if got := Quote("data/demo"); got != "data/demo" {
		t.Errorf("unnecessary quotes: %s", got)
	}
}

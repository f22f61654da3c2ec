package finding

import (
	"regexp"
	"testing"
)

// Scripts go by the level and by lockstep drain, and never read the advice.
func TestAdviceAgainstAStopIsEnforced(t *testing.T) {
	noStop := regexp.MustCompile(`stop no |do not stop another `)
	noRestart := regexp.MustCompile(`restart no |do not (restart|stop that) `)
	for _, section := range Sections() {
		for _, d := range section.Kinds {
			if noStop.MatchString(d.Next) && !d.Level.BlocksMaintenance() {
				t.Errorf("%s is no problem, and advises: %s", d.Kind, d.Next)
			}
			if noRestart.MatchString(d.Next) && !New(d.Kind, "").ForbidsRestart() {
				t.Errorf("%s allows a restart, and advises: %s", d.Kind, d.Next)
			}
		}
	}
}

// Package deploy has the tests of what deploys Lockstep.
package deploy

import (
	"os/exec"
	"strings"
	"testing"
)

// With echo as the engine, the output shows how a real one is called.
func TestImageIsNamedByItsVersion(t *testing.T) {
	for _, c := range []struct {
		engine, repository, version string
		fails                       bool
		want                        string
	}{
		{"echo", "registry.example:5000/lockstep", "0.1.0", false, "build --build-arg VERSION=0.1.0 --tag registry.example:5000/lockstep:0.1.0 .\n"},
		{"echo", "lockstep", "0.2.0~rc.1+5.gabc", false, "VERSION=0.2.0~rc.1+5.gabc --tag lockstep:0.2.0-rc.1_5.gabc .\n"},
		{"echo", "lockstep", "0.1.0", false, "image.repository=lockstep,image.tag=0.1.0\n"},
		{"echo", "lockstep:latest", "0.1.0", true, "has a tag"},
		{"no-such-engine", "lockstep", "0.1.0", true, "no-such-engine is missing"},
		{"false", "lockstep", "0.1.0", true, ""},
	} {
		cmd := exec.Command("./image", c.repository)
		cmd.Env = append(cmd.Environ(), "ENGINE="+c.engine, "VERSION="+c.version)
		out, err := cmd.CombinedOutput()
		if (err != nil) != c.fails || !strings.Contains(string(out), c.want) {
			t.Errorf("%+v: %v\n%s", c, err, out)
		}
	}
}

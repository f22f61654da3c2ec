package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestVersionIsTheSameEverywhere(t *testing.T) {
	if out, err := exec.Command("../../deploy/package/version").Output(); string(out) != version+"\n" {
		t.Errorf("packages and the image would be %q, and the program is %s: %v", out, version, err)
	}
	for file, want := range map[string]string{
		"deploy/helm/lockstep/Chart.yaml": "\nversion: " + version + "\nappVersion: " + version + "\n",
		"README.md":                       "This is version " + version + ".",
		"CHANGELOG.md":                    "\n## " + version + "\n",
	} {
		if text, err := os.ReadFile("../../" + file); !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q; see docs/internals/development.md: %v", file, want, err)
		}
	}
}

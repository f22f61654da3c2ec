//go:build e2e

package compat

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const guidePage = "../docs/start/from-one-to-three.md"

// pageStep is a block of commands of the page.
type pageStep struct {
	machines []string
	lines    []string
}

var (
	shellBlock  = regexp.MustCompile("(?ms)^```sh\n(.*?)\n```$")
	onMachines  = regexp.MustCompile(`^# on (kafka-\d(?: and kafka-\d)*)$`)
	endComment  = regexp.MustCompile(`\s+# .*`)
	forLoop     = regexp.MustCompile(`^for [^;]+; do (.*); done$`)
	nextCommand = regexp.MustCompile("[;&|]+|\\$\\(|`")
	// Nothing else has a stand-in, or stays within a machine's own files.
	knownCommand = regexp.MustCompile(`^\s*(sudo )?(apt|lockstep|scp|systemctl) `)
)

// readSteps returns every shell block of a page that begins by naming its machines, and how
// many blocks do not.
func readSteps(t *testing.T, page string) (steps []pageStep, others int) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range shellBlock.FindAllStringSubmatch(string(text), -1) {
		lines := strings.Split(block[1], "\n")
		on := onMachines.FindStringSubmatch(lines[0])
		if strings.HasPrefix(lines[0], "# with Compose, on ") { // deploy/compose-move-check runs these
			continue
		}
		if on == nil {
			others++
			continue
		}
		step := pageStep{machines: strings.Split(on[1], " and ")}
		for _, line := range lines[1:] {
			step.lines = append(step.lines, endComment.ReplaceAllString(line, ""))
		}
		steps = append(steps, step)
	}
	return steps, others
}

// commandsOf returns what an operator types on a machine. "a && b" is two commands, and a loop
// is those of its body.
func commandsOf(steps []pageStep, machine string) (commands []string) {
	for _, step := range steps {
		if slices.Contains(step.machines, machine) {
			for _, line := range step.lines {
				commands = append(commands, nextCommand.Split(forLoop.ReplaceAllString(line, "$1"), -1)...)
			}
		}
	}
	return commands
}

// guideSteps returns the page's commands, if they are few enough and the README has the same.
func guideSteps(t *testing.T) []pageStep {
	t.Helper()
	steps, others := readSteps(t, guidePage)
	if others > 0 {
		t.Fatalf(`%d shell blocks of %s do not begin with "# on kafka-N", so nothing would run them`, others, guidePage)
	}
	short, _ := readSteps(t, "../README.md")
	for i, most := range []int{8, 3, 3} {
		machine := hostName(i + 1)
		commands := commandsOf(steps, machine)
		t.Logf("%s: %d commands", machine, len(commands))
		if len(commands) == 0 || len(commands) > most {
			t.Fatalf("%s has %d commands, want 1 to %d: %q", machine, len(commands), most, commands)
		}
		for _, c := range commands {
			if !knownCommand.MatchString(c) {
				t.Fatalf("the test's machines do not have the program of %q", c)
			}
		}
		for _, c := range commandsOf(short, machine) {
			if !slices.Contains(commands, c) {
				t.Fatalf("the README has %q for %s, and the page does not", c, machine)
			}
		}
	}
	return steps
}

// The count needs no machines.
func TestFromOneToThreeIsShort(t *testing.T) { guideSteps(t) }

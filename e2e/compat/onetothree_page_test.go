//go:build e2e

package compat

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	guidePage    = "../docs/start/from-one-to-three.md"
	exchangePage = "../docs/operating/exchange.md"
	installPage  = "../docs/start/install.md"
	// mostLines lead from a clone to three members. One for both new machines counts once.
	mostLines = 10
)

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
	knownCommand = regexp.MustCompile(`^\s*(sudo )?(apt|curl|lockstep|make|scp|systemctl|tar) `)
)

// readSteps returns every shell block of a page that begins by naming its machines, and how
// many blocks do not.
func readSteps(t *testing.T, page string) (steps []pageStep, others int) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	return stepsIn(string(text))
}

func stepsIn(text string) (steps []pageStep, others int) {
	for _, block := range shellBlock.FindAllStringSubmatch(text, -1) {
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

// kafkaInstallation returns the commands behind the link "Install Kafka" of other pages.
func kafkaInstallation(t *testing.T) []string {
	t.Helper()
	const heading = "Install Kafka"
	for _, section := range readSections(t, installPage, "") {
		block := shellBlock.FindStringSubmatch(section)
		if headingOf(section) == heading && block != nil {
			return strings.Split(block[1], "\n")
		}
	}
	t.Fatalf("%s has no commands under %q", installPage, heading)
	return nil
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

// pageSteps returns a page's commands, if the test's machines can run all of them.
func pageSteps(t *testing.T, page string) []pageStep {
	t.Helper()
	steps, others := readSteps(t, page)
	if others > 0 || len(steps) == 0 {
		t.Fatalf(`%d shell blocks of %s do not begin with "# on kafka-N", so nothing would run them`, others, page)
	}
	for id := 1; id <= 3; id++ {
		for _, c := range commandsOf(steps, hostName(id)) {
			if !knownCommand.MatchString(c) {
				t.Fatalf("the test's machines do not have the program of %q", c)
			}
		}
	}
	return steps
}

// guideSteps returns the commands of the move, if they are few enough and the README has the same.
func guideSteps(t *testing.T) []pageStep {
	t.Helper()
	steps, lines := pageSteps(t, guidePage), 0
	for _, step := range steps {
		lines += len(step.lines)
	}
	t.Logf("%d lines", lines)
	if lines > mostLines {
		t.Fatalf("%s has %d lines of commands, want at most %d", guidePage, lines, mostLines)
	}
	short, _ := readSteps(t, "../README.md")
	for id := 1; id <= 3; id++ {
		for _, c := range commandsOf(short, hostName(id)) {
			if !slices.Contains(commandsOf(steps, hostName(id)), c) {
				t.Fatalf("the README has %q for %s, and the page does not", c, hostName(id))
			}
		}
	}
	return steps
}

// The count needs no machines.
func TestFromOneToThreeIsShort(t *testing.T) { guideSteps(t) }

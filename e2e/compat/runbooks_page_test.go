//go:build e2e

package compat

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var runbookPages = []string{"lost-machine", "full-disk", "deleted-topic", "lost-majority", "add-node", "reboot", "broker-archive"}

// shownCommand is a command of a runbook on one machine, with the lines that the page shows below it.
type shownCommand struct {
	heading, machine, line string
	prints                 []string
	ran                    bool
}

var (
	anyHeading   = regexp.MustCompile("\n###? ")
	consoleBlock = regexp.MustCompile("(?ms)^```console\n(.*?)\n```$")
	// varying finds times, durations and sizes, which differ from run to run.
	varying = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d+(\.\d+)? (s|min|h|B|[KMGT]iB)\b`)
)

// readRunbook returns the commands of a page's console blocks. Only the sections on containers may have other commands.
func readRunbook(t *testing.T, page string) []*shownCommand {
	return readCommands(t, "../docs/operating/"+page+".md")
}

func readCommands(t *testing.T, page string) (commands []*shownCommand) {
	for _, section := range readSections(t, page, "") {
		heading := headingOf(section)
		if shellBlock.MatchString(section) && heading != "With Compose" && heading != "In Kubernetes" {
			t.Fatalf("%s, %q: nothing would run its sh block: write a console block", page, heading)
		}
		commands = append(commands, consoleCommands(t, page, section)...)
	}
	return commands
}

// readSections returns the sections of a page from firstHeading on. Each begins with the text of its heading.
func readSections(t *testing.T, page, firstHeading string) []string {
	text, err := os.ReadFile(page)
	check(t, err)

	start := strings.Index(string(text), firstHeading)
	if start < 0 {
		t.Fatalf("%s has no heading %q", page, firstHeading)
	}
	return anyHeading.Split(string(text[start:]), -1)
}

func headingOf(section string) string {
	heading, _, _ := strings.Cut(section, "\n")
	return heading
}

func consoleCommands(t *testing.T, page, section string) (commands []*shownCommand) {
	heading := headingOf(section)
	for _, block := range consoleBlock.FindAllStringSubmatch(section, -1) {
		first, rest, _ := strings.Cut(block[1], "\n$ ")
		on := onMachines.FindStringSubmatch(first)
		if on == nil {
			t.Fatalf(`%s, %q: a block does not begin with "# on kafka-N" and a command`, page, heading)
		}

		for machine := range strings.SplitSeq(on[1], " and ") {
			for command := range strings.SplitSeq(rest, "\n$ ") {
				lines := strings.Split(command, "\n")
				commands = append(commands, &shownCommand{heading: heading, machine: machine, line: lines[0], prints: lines[1:]})
			}
		}
	}
	return commands
}

func steadyText(line string) string {
	return varying.ReplaceAllString(strings.Join(strings.Fields(line), " "), "#")
}

// foundIn wants each of the page's lines in the output, whole and in order. "…" stands for any text.
func (c *shownCommand) foundIn(output string) error {
	rest := strings.Split(output, "\n")
	for _, shown := range c.prints {
		want := steadyText(shown)
		if want == "" || want == "…" {
			continue
		}

		pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*") + "$")
		i := slices.IndexFunc(rest, func(line string) bool { return pattern.MatchString(steadyText(line)) })
		if i < 0 {
			return fmt.Errorf("the page shows a line that is not printed there: %s", shown)
		}
		rest = rest[i+1:]
	}
	return nil
}

package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

func TestScriptsDoNotTakeTheSummaryForATable(t *testing.T) {
	st := withFindings(sampleStatus(), finding.New(finding.NodeDown, "node 2 is down"))
	st.Nodes[1] = status.Node{ID: 2, Absence: &status.Absence{Seconds: 58, Fault: transport.FaultRefused, Reason: "a\n2 b\x1b[2J"}}

	var out strings.Builder
	if err := display.Status(&out, &st); err != nil {
		t.Fatal(err)
	}

	labelled := regexp.MustCompile(`^  (records|clients|backup|cause|next|node \d+): [[:print:]]+\n$`)
	searched := regexp.MustCompile(`healthy|HEALTHY|alive|unreachable|leader|follower|tolerates|NODE|!|warning:`)
	_, belowHeadline, _ := strings.Cut(out.String(), "\n")
	for line := range strings.Lines(belowHeadline) {
		if !labelled.MatchString(line) || searched.MatchString(line) {
			t.Errorf("a script may trip over %q", line)
		}
	}
	if !strings.Contains(out.String(), "  node 2:  cut off for 58 s\n") {
		t.Errorf("no time for node 2 in\n%s", &out)
	}
}

func TestTheManualExplainsEveryColumn(t *testing.T) {
	page, err := os.ReadFile("../../docs/operating/status.md")
	if err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	if err := display.VerboseStatus(&out, new(sampleStatus())); err != nil {
		t.Fatal(err)
	}

	headers := regexp.MustCompile(`(?m)^[A-Z].*`).FindAllString(out.String(), -1)
	for _, header := range append(headers, membersHeader(false), membersHeader(true)) {
		for _, column := range regexp.MustCompile(`  +|\t`).Split(header, -1) {
			if !strings.Contains(string(page), "`"+column+"`") {
				t.Errorf("status.md does not explain %s", column)
			}
		}
	}
}

//go:build e2e

package compat

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"lockstep/e2e/harness"
)

// knownFailure is a line of strangers/known.txt.
type knownFailure struct {
	line    int
	pattern string // suite/case; a * stands for anything
	where   string // one of knownWhere
	reason  string
}

// knownWhere says where a case fails: here alone, against plain Kafka too, at
// times; or that it is not run at all.
var knownWhere = []string{"here", "kafka", "sometimes", "unrun"}

type knownFailures []knownFailure

func readKnown(path string) (knownFailures, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var all knownFailures
	lines := bufio.NewScanner(f)
	for n := 1; lines.Scan(); n++ {
		text := strings.TrimSpace(lines.Text())
		if text == "" || strings.HasPrefix(text, "#") {
			continue
		}
		fields := strings.Fields(text)
		if len(fields) < 3 || !slices.Contains(knownWhere, fields[1]) {
			return nil, fmt.Errorf("%s:%d: want: suite/case %s reason", path, n, strings.Join(knownWhere, "|"))
		}
		k := knownFailure{line: n, pattern: fields[0], where: fields[1], reason: strings.Join(fields[2:], " ")}
		if len(all) > 0 && all[len(all)-1].pattern >= k.pattern {
			return nil, fmt.Errorf("%s:%d: %s does not come after %s: keep the list sorted", path, n, k.pattern, all[len(all)-1].pattern)
		}
		all = append(all, k)
	}
	return all, lines.Err()
}

// find returns the line that speaks of a case: the longest pattern wins.
func (all knownFailures) find(id string) *knownFailure {
	var best *knownFailure
	for i, k := range all {
		if harness.Like(k.pattern, id) && (best == nil || len(k.pattern) > len(best.pattern)) {
			best = &all[i]
		}
	}
	return best
}

func TestKnownFailures(t *testing.T) {
	all, err := readKnown("strangers/known.txt")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../docs/reference/apis.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range all {
		if k.where == "here" && !strings.Contains(string(page), "`"+k.pattern+"`") {
			t.Errorf("%s passes on Kafka and fails here: give the reason in docs/reference/apis.md", k.pattern)
		}
		if got := all.find(strings.ReplaceAll(k.pattern, "*", "x")); got == nil || got.line != k.line {
			t.Errorf("line %d is hidden by %+v", k.line, got)
		}
	}
	if k := all.find("kgo/TestNothingLikeIt"); k != nil {
		t.Errorf("an unlisted case is found in line %d", k.line)
	}
}

//go:build e2e

package harness

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// ProtocolDoc is what docs/reference/apis.md and e2e/protocol/differences.md promise.
type ProtocolDoc struct {
	APIs   map[int16]VersionRange
	Rows   []*Intended // of TestProtocolDifferences
	Rights []*Intended // of TestAuthorizationMatrix; their requests begin with who asks
}

type VersionRange struct{ Min, Max int16 }

// Intended is a row of the table of differences for one of its fields.
type Intended struct {
	Line           int
	API            string
	Versions       VersionRange
	Request, Field string // with * for anything
	Kafka, Ours    string // with * for anything
	Seen           map[int16]int
}

const (
	DifferencesHeading = "## Differences, one by one"
	permissionsHeading = "## Differences of permissions, one by one"
)

var (
	apiCell   = regexp.MustCompile(`^[A-Za-z]+ \((\d+)\)$`)
	rangeCell = regexp.MustCompile(`^(\d+)(?:–(\d+))?$`)
)

// ReadProtocolDoc reads both tables. It is an error if a row cannot be read.
func ReadProtocolDoc(t *testing.T, path string) *ProtocolDoc {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	d, err := ParseProtocolDoc(string(b))
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return d
}

func ParseProtocolDoc(text string) (*ProtocolDoc, error) {
	d := &ProtocolDoc{APIs: map[int16]VersionRange{}}
	section, line := "", 0
	for s := range strings.Lines(text) {
		line++
		s = strings.TrimSpace(s)
		if strings.HasPrefix(s, "## ") {
			section = s
		}
		cells := cellsOf(s)
		if cells == nil {
			continue
		}
		if m := apiCell.FindStringSubmatch(cells[0]); m != nil && len(cells) >= 3 {
			key, err := strconv.ParseInt(m[1], 10, 16)
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", line, err)
			}
			r, ok := parseRange(cells[1])
			if _, twice := d.APIs[int16(key)]; !ok || twice {
				return nil, fmt.Errorf("line %d: versions %q, or an API that is listed twice", line, cells[1])
			}
			d.APIs[int16(key)] = r
		}
		rows := map[string]*[]*Intended{DifferencesHeading: &d.Rows, permissionsHeading: &d.Rights}[section]
		if rows != nil && cells[0] != "API" && !strings.HasPrefix(cells[0], "--") {
			added, err := rowsOf(line, cells)
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", line, err)
			}
			*rows = append(*rows, added...)
		}
	}
	return d, nil
}

// cellsOf splits a row of a table; nil if the line is none.
func cellsOf(s string) []string {
	if !strings.HasPrefix(s, "|") || !strings.HasSuffix(s, "|") || len(s) < 2 {
		return nil
	}
	cells := strings.Split(s[1:len(s)-1], "|")
	for i := range cells {
		cells[i] = strings.ReplaceAll(strings.TrimSpace(cells[i]), "`", "")
	}
	return cells
}

func parseRange(s string) (VersionRange, bool) {
	m := rangeCell.FindStringSubmatch(s)
	if m == nil {
		return VersionRange{}, false
	}
	least, _ := strconv.Atoi(m[1]) // digits
	most := least
	if m[2] != "" {
		most, _ = strconv.Atoi(m[2])
	}
	return VersionRange{int16(least), int16(most)}, least <= most
}

// rowsOf reads a row of a table of differences: one for each of its fields.
func rowsOf(line int, cells []string) (out []*Intended, err error) {
	if len(cells) != 7 {
		return nil, fmt.Errorf("%d cells in a row of differences, want 7", len(cells))
	}
	if cells[6] == "" {
		return nil, fmt.Errorf("a difference without a reason")
	}
	row := Intended{Line: line, API: cells[0], Request: cells[2], Kafka: cells[4], Ours: cells[5]}
	r, ok := parseRange(cells[1])
	if !ok {
		return nil, fmt.Errorf("versions %q", cells[1])
	}
	row.Versions = r
	for field := range strings.SplitSeq(cells[3], ",") {
		one := row
		one.Field, one.Seen = strings.TrimSpace(field), map[int16]int{}
		out = append(out, &one)
	}
	return out, nil
}

// Like reports whether s is pattern, in which a * stands for anything.
func Like(pattern, s string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return pattern == s
	}
	s, ok := strings.CutPrefix(s, parts[0])
	if !ok {
		return false
	}
	for _, part := range parts[1 : len(parts)-1] {
		i := strings.Index(s, part)
		if i < 0 {
			return false
		}
		s = s[i+len(part):]
	}
	return strings.HasSuffix(s, parts[len(parts)-1])
}

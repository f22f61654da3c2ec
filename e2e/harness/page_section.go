//go:build e2e

package harness

import (
	"os"
	"strings"
	"testing"
)

// OldClientsHeading begins the section of docs/reference/compat.md that make old-clients writes, and make compat keeps.
const OldClientsHeading = "## Old client releases\n"

// CutSection reads a page, and cuts it before a heading of the second level and before the next one.
func CutSection(t *testing.T, path, heading string) (before, section, after string) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	before, rest, found := strings.Cut(string(page), heading)
	end := strings.Index(rest, "\n## ") + 1
	if !found || end == 0 {
		t.Fatalf("%s has no section %q with another after it", path, heading)
	}
	return before, heading + rest[:end], rest[end:]
}

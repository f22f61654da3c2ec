package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

const (
	cliDocs     = "../../docs/cli"
	makeCLIDocs = "run: make docs"
)

// docs/cli is what the commands say of themselves.
func TestCLIDocsAreUpToDate(t *testing.T) {
	dir := t.TempDir()
	if err := writeManual(rootCommand(), dir, formatMarkdown); err != nil {
		t.Fatal(err)
	}
	want, have := fileNames(t, dir), fileNames(t, cliDocs)
	for name := range have {
		if !want[name] {
			t.Errorf("docs/cli/%s belongs to a command that no longer exists; %s", name, makeCLIDocs)
		}
	}
	for name := range want {
		made, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		kept, err := os.ReadFile(filepath.Join(cliDocs, name))
		if err != nil || !bytes.Equal(made, kept) {
			t.Errorf("docs/cli/%s differs from the command; %s", name, makeCLIDocs)
		}
	}
}

// A flag with a meaning of its own stays on the command's page, and a man page has all flags.
func TestMarkdownListsTheConnectionFlagsOnce(t *testing.T) {
	dir := t.TempDir()
	for _, format := range []string{formatMarkdown, formatMan} {
		if err := writeManual(rootCommand(), dir, format); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct {
		file, text string
		want       bool
	}{
		{"lockstep.md", "--token-file string", true},
		{"lockstep_topics.md", "--token-file string", false},
		{"lockstep_topics.md", "--admin strings", false},
		{"lockstep_topics.md", connectionFlagsLink, true},
		{"lockstep_rebuild.md", "--admin string", true},
		{"lockstep_serve.md", "--config string", true},
		{"lockstep_serve.md", connectionFlagsLink, false},
		{"lockstep-topics.1", "--token-file", true},
	} {
		page, err := os.ReadFile(filepath.Join(dir, c.file))
		if err != nil || strings.Contains(string(page), c.text) != c.want {
			t.Errorf("%s: want %q to be there: %v; error: %v", c.file, c.text, c.want, err)
		}
	}
}

func fileNames(t *testing.T, dir string) map[string]bool {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatalf("%v; %s", err, makeCLIDocs)
	}
	out := make(map[string]bool)
	for _, e := range entries {
		out[e.Name()] = true
	}
	return out
}

func TestManPages(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "man")
	if out, code, err := runCommand(rootCommand(), "man", "--dir", dir); code != 0 {
		t.Fatalf("exit %d: %v\n%s", code, err, out)
	}
	page, err := os.ReadFile(filepath.Join(dir, "lockstep-demo-kill-leader.1"))
	if err != nil || !bytes.Contains(page, []byte(".TH")) || !bytes.Contains(page, []byte("--data-dir")) {
		t.Errorf("%v:\n%s", err, page)
	}
	for _, hidden := range []string{"lockstep-man.1", "lockstep-embedded-broker.1"} {
		if _, err := os.Stat(filepath.Join(dir, hidden)); err == nil {
			t.Errorf("%s was written", hidden)
		}
	}
	for _, args := range [][]string{{}, {"--dir", dir, "--format", "pdf"}, {"--dir", dir, "x"}} {
		if _, code, err := runCommand(rootCommand(), append([]string{"man"}, args...)...); code != exitUsage || err == nil {
			t.Errorf("%q: exit %d, %v", args, code, err)
		}
	}
	if _, code, err := runCommand(rootCommand(), "man", "--dir", "/dev/null/x"); code != exitFailed || err == nil {
		t.Errorf("a directory that cannot be created: exit %d, %v", code, err)
	}
}

// Every command and every flag says what it is for.
func TestEveryFlagIsExplained(t *testing.T) {
	var look func(*cobra.Command)
	look = func(c *cobra.Command) {
		if c.Short == "" && !c.Hidden || strings.HasSuffix(c.Short, ".") {
			t.Errorf("%s: short text %q", c.CommandPath(), c.Short)
		}
		for line := range strings.SplitSeq(c.NonInheritedFlags().FlagUsages(), "\n") {
			if words := strings.Fields(line); len(words) == 1 {
				t.Errorf("%s: %s is not explained", c.CommandPath(), words[0])
			}
		}
		for _, sub := range c.Commands() {
			look(sub)
		}
	}
	look(rootCommand())
}

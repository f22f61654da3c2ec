package main

import (
	"path"
	"regexp"
	"strings"
)

var (
	// No long step reads the changelog, the pictures, or the figures that the benchmarks write.
	unreadPage = regexp.MustCompile(`^(CHANGELOG\.md|docs/reference/performance\.md|docs/images/.*|e2e/bench/(.*/)?results.*\.md)$`)
	// Tests take only commands and their output from these pages. They search other pages for names and reasons.
	pageOfCommands = regexp.MustCompile(`^(README\.md|docs/start/.*|docs/operating/.*)$`)
)

func isPage(name string) bool {
	return strings.HasSuffix(name, ".md") || strings.HasPrefix(name, "docs/images/")
}

// outlineOf returns the headings and code blocks of a page. Steps find their commands by these.
func outlineOf(page string) string {
	var outline strings.Builder
	inBlock := false
	for line := range strings.Lines(page) {
		fence := strings.HasPrefix(strings.TrimSpace(line), "```")
		if fence {
			inBlock = !inBlock
		}
		if fence || inBlock || strings.HasPrefix(line, "#") {
			outline.WriteString(line)
		}
	}
	return outline.String()
}

// readsProse reports whether a step's tests may read more of a page than its outline.
func (s *scope) readsProse(name string) bool {
	return isPage(name) && !pageOfCommands.MatchString(name) && strings.Contains(s.pageNames, path.Base(name))
}

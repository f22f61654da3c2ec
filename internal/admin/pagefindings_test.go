package admin

import (
	"slices"
	"strings"
	"testing"

	"lockstep/internal/sys/finding"
)

func pageWith(t *testing.T, findings ...finding.Finding) string {
	st := healthyStatus()
	st.Findings = append(st.Findings, findings...)
	return renderedView(t, newPage(st, pageNow), "")
}

func TestPageShowsAFindingOnceWithItsLink(t *testing.T) {
	failing := finding.New(finding.BackupFailing, "the store; is <gone>").WithPage("docs/operating/exchange.md#the-way-back")
	explained := finding.New(finding.DisksFilling, "a symptom")
	explained.ExplainedBy = finding.DiskFull

	body := pageWith(t, failing, explained)
	if strings.Count(body, "the store; is &lt;gone&gt;") != 1 || strings.Count(body, failing.Next) != 1 || strings.Contains(body, "a symptom") {
		t.Errorf("not once:\n%s", visible(body))
	}
	if !strings.Contains(body, `<a href="docs/operating/exchange.md#the-way-back">docs/operating/exchange.md</a>`) {
		t.Errorf("links: %q", captured(`href="([^"]*)"`, body))
	}
}

func TestPageLinksOnlyToItsOwnManual(t *testing.T) {
	own := captured(`href="([^"]*)"`, pageWith(t))

	for _, page := range []string{manualRoute + "operating/of-a-newer-release.md", "https://other.example/README.md", "//other.example/docs/README.md",
		"javascript:1", "docs/../README.md", "README.md", "docs/images/deployment.svg"} {
		body := pageWith(t, finding.New(finding.BackupFailing, "it fails").WithPage(page))
		if links := captured(`href="([^"]*)"`, body); !slices.Equal(links, own) || !strings.Contains(visible(body), "; see "+page) {
			t.Errorf("%s: links %q in %s", page, links, visible(body))
		}
	}
}

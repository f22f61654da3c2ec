package main

import (
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"lockstep/internal/testkit/manualpage"
)

// metricSection is a table of the page of metrics.
type metricSection struct {
	title    string
	prefixes []string // of the names, after lockstep_
}

// A metric belongs to the first section that has a prefix of its name.
var metricSections = []metricSection{
	{"Cluster health", []string{"failures_", "group_", "node_", "one_copy", "partitions_", "state_diverge", "unreplicated_"}},
	{"Clients", []string{"client_", "connections_", "fetch_", "memory_fetch", "outdated_", "produce_", "request", "response_"}},
	{"The broker", []string{"apply_", "broker_"}},
	{"Raft", []string{"follower_", "log_wait_", "raft_", "state_"}},
	{"The machine", []string{"build_", "certificate_", "clock_", "disk_", "failing_", "log_lines_"}},
	{"Repair", []string{"copy_", "quarantines_", "recoveries_", "scrub_", "segment_"}},
	{"Backup", []string{"backup_"}},
	{"Transactions", []string{"transaction"}},
	{"Share groups", []string{"share_"}},
}

func (s metricSection) holds(name string) bool {
	return slices.ContainsFunc(s.prefixes, func(prefix string) bool { return strings.HasPrefix(name, "lockstep_"+prefix) })
}

// metricType goes by our conventions for names and help texts, because a prometheus.Desc has no type.
func metricType(name, help string) string {
	switch {
	case strings.HasSuffix(name, "_total"):
		return "counter"
	case strings.HasPrefix(help, "Histogram of "):
		return "histogram"
	}
	return "gauge"
}

// metricUsers returns, for each metric that the alerts or the dashboard query, which of the two do.
func metricUsers(t *testing.T) map[string][]string {
	t.Helper()
	dashboard, err := os.ReadFile("../../deploy/grafana/lockstep.json")
	if err != nil {
		t.Fatal(err)
	}
	var alerts string
	for _, rule := range alertRules(t) {
		alerts += rule.Expr + "\n"
	}

	users := make(map[string][]string)
	for name := range registered(t) {
		query := regexp.MustCompile(name + `(_bucket|_count|_sum)?\b`)
		if query.MatchString(alerts) {
			users[name] = append(users[name], "alerts")
		}
		if query.Match(dashboard) {
			users[name] = append(users[name], "dashboard")
		}
	}
	return users
}

func TestMetricsPage(t *testing.T) {
	t.Parallel()
	left := registered(t)
	users := metricUsers(t)

	var page strings.Builder
	for _, section := range metricSections {
		var used, unused string
		for _, name := range slices.Sorted(maps.Keys(left)) {
			if !section.holds(name) {
				continue
			}

			m := left[name]
			delete(left, name)
			series := strings.TrimSuffix(name+"{"+strings.Join(m.labels, ",")+"}", "{}")
			row := fmt.Sprintf("| `%s` | %s | %s |", series, metricType(name, m.help), manualpage.Markdown(m.help))
			if by := users[name]; by != nil {
				used += row + " " + strings.Join(by, ", ") + " |\n"
			} else {
				unused += row + " |\n"
			}
		}
		fmt.Fprintf(&page, "\n## %s\n\n| Metric | Type | Meaning | Used by |\n|---|---|---|---|\n%s%s", section.title, used, unused)
	}
	if len(left) > 0 {
		t.Fatalf("add a prefix to metricSections for %v", slices.Sorted(maps.Keys(left)))
	}

	manualpage.Check(t, "../../docs/reference/metrics.md", page.String())
}

// alertRule is a rule of deploy/prometheus/lockstep.rules.yml.
type alertRule struct {
	Alert, Expr, For string
	Labels           struct{ Severity string }
	Annotations      struct{ Description, Runbook string }
}

func alertRules(t *testing.T) (all []alertRule) {
	t.Helper()
	raw, err := os.ReadFile("../../deploy/prometheus/lockstep.rules.yml")
	if err != nil {
		t.Fatal(err)
	}

	var file struct {
		Groups []struct{ Rules []alertRule }
	}
	if err := yaml.Unmarshal(raw, &file); err != nil {
		t.Fatal(err)
	}

	for _, group := range file.Groups {
		all = append(all, group.Rules...)
	}
	return all
}

var labelTemplate = regexp.MustCompile(`\{\{ \$labels\.(\w+) \}\}`)

func (r alertRule) markdown() string {
	description := labelTemplate.ReplaceAllStringFunc(r.Annotations.Description, func(template string) string {
		return strings.ToUpper(labelTemplate.FindStringSubmatch(template)[1])
	})

	page := strings.TrimPrefix(r.Annotations.Runbook, "docs/")
	condition := "`" + r.Expr + "`"
	if r.For != "" {
		condition += " for " + r.For
	}

	return fmt.Sprintf("\n### %s\n\n%s See [%s](%s).\n\nCondition: %s\n",
		r.Alert, manualpage.Markdown(description), page, path.Join("..", page), condition)
}

func TestAlertsPage(t *testing.T) {
	t.Parallel()
	bySeverity := make(map[string]string)
	for _, rule := range alertRules(t) {
		if rule.Annotations.Description == "" || rule.Annotations.Runbook == "" {
			t.Errorf("%s needs the annotations description and runbook", rule.Alert)
		}
		bySeverity[rule.Labels.Severity] += rule.markdown()
	}
	if len(bySeverity) != 2 {
		t.Fatalf("the page has sections for critical and warning, but the rules have %v", slices.Sorted(maps.Keys(bySeverity)))
	}

	page := "\n## Critical alerts\n" + bySeverity["critical"] + "\n## Warnings\n" + bySeverity["warning"]
	manualpage.Check(t, "../../docs/reference/alerts.md", page)
}

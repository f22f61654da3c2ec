package main

import (
	"encoding/json"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"lockstep/internal/admin"
	"lockstep/internal/backup"
	"lockstep/internal/cluster/divergence"
	"lockstep/internal/cluster/statesize"
	"lockstep/internal/groups/sharepartition"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/requests"
	"lockstep/internal/security/certwatch"
	"lockstep/internal/sys/logqueue"
	"lockstep/internal/sys/lookup"
	"lockstep/internal/transactions"
	"lockstep/proxy/server"
)

var (
	// descText matches a prometheus.Desc, which shows its parts only through String.
	descText   = regexp.MustCompile(`fqName: "(lockstep_[a-z_]+)", help: "([^"]*)",.* constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}`)
	labelName  = regexp.MustCompile(`(?:^|,)(\w+)`)
	metricName = regexp.MustCompile(`lockstep_[a-z_]+`)
)

// metric is the declaration of one of our metrics.
type metric struct {
	help   string
	labels []string
}

// registered returns all our metrics, by name.
func registered(t *testing.T) map[string]*metric {
	t.Helper()
	limits := server.Limits{MaxFrameBytes: 1 << 20, MaxInflightBytesPerConn: 1 << 20, MaxInflightBytes: 1 << 20, FetchSessionBytes: 1 << 20,
		MaxConnections: 1, IdleTimeout: time.Minute, PartialRequestTimeout: time.Minute}
	srv, err := server.New(server.Config{Listeners: []server.Listener{{Name: "PLAINTEXT", Addr: "127.0.0.1:0"}}, Upstream: "127.0.0.1:1", Limits: limits}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	log := hclog.NewNullLogger()
	n := raftnode.New(raftnode.Config{DataDir: t.TempDir(), ClusterID: "c", NodeID: 1, Groups: 1, Peers: map[int32]string{1: "127.0.0.1:1"}, Logger: log})
	if err := n.Init(); err != nil {
		t.Fatal(err)
	}
	queue := logqueue.New(io.Discard, nil)
	defer queue.Close()
	lookups := lookup.New(lookup.Config{Logger: log})
	descs := make(chan *prometheus.Desc, 200)
	for _, c := range append(requests.New(requests.Config{Logger: log}, n, nil, nil, nil).Metrics(), admin.NewCollector(nil, admin.Config{}), srv, n.Metrics(), certwatch.New(log), queue,
		new(transactions.Transactions), new(statesize.Meter), new(divergence.Checker),
		new(backup.Uploader), lookups.Metric(), sharepartition.New(sharepartition.Config{Logger: log}, n, nil, nil)) {
		c.Describe(descs)
	}
	close(descs)
	names := make(map[string]*metric)
	for d := range descs {
		m := descText.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("cannot read %s: the name must begin with lockstep_, and the help text must have no quotes", d)
		}

		declared := &metric{help: m[2]}
		for _, label := range labelName.FindAllStringSubmatch(m[3]+","+m[4], -1) {
			declared.labels = append(declared.labels, label[1])
		}
		names[m[1]] = declared
	}
	if len(names) < 20 {
		t.Fatalf("only %d metrics: %v", len(names), names)
	}
	return names
}

// Alerts and dashboard use metrics that exist, and each alert has a case in the rules' own tests (make rules).
func TestAlertsAndDashboard(t *testing.T) {
	t.Parallel()
	names := registered(t)
	read := func(path string) string {
		raw, err := os.ReadFile("../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
	rules, cases, dashboard := read("deploy/prometheus/lockstep.rules.yml"), read("deploy/prometheus/lockstep.rules_test.yml"),
		read("deploy/grafana/lockstep.json")
	if !json.Valid([]byte(dashboard)) {
		t.Error("the dashboard is no JSON")
	}
	for file, text := range map[string]string{"rules": rules, "rules' tests": cases, "dashboard": dashboard} {
		used := metricName.FindAllString(text, -1)
		if len(used) < 10 {
			t.Errorf("the %s use only %v", file, used)
		}
		for _, name := range used {
			if names[name] == nil && !strings.HasPrefix(name, "lockstep_rules") {
				t.Errorf("the %s use %s, which does not exist", file, name)
			}
		}
	}
	alerts := make(map[string]bool)
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		alerts[m[1]] = true
	}
	if len(alerts) < 10 {
		t.Errorf("only %d alerts", len(alerts))
	}
	for _, name := range slices.Sorted(maps.Keys(alerts)) {
		if !strings.Contains(cases, `alertname="`+name+`"`) {
			t.Errorf("no case makes %s fire", name)
		}
	}
}

func TestReplacementsOfJMXAlertsExist(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/alerts.md")
	if err != nil {
		t.Fatal(err)
	}
	rules, err := os.ReadFile("../../deploy/prometheus/lockstep.rules.yml")
	if err != nil {
		t.Fatal(err)
	}

	named := regexp.MustCompile(`lockstep_\w+|Lockstep[A-Z]\w+`).FindAllString(string(page), -1)
	if len(named) < 20 {
		t.Errorf("the page names only %v", named)
	}

	metrics := registered(t)
	for _, name := range named {
		if metrics[name] == nil && !strings.Contains(string(rules), "alert: "+name+"\n") {
			t.Errorf("docs/reference/alerts.md has %s, which does not exist", name)
		}
	}
}

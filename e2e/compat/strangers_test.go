//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestStrangers runs the test suites that client libraries have for themselves,
// written by people who never heard of Lockstep, against three nodes before
// three real brokers. An unexplained failure is run again against a native
// cluster of three. A case that fails must be in strangers/known.txt, with its
// reason and with what Kafka makes of it; one that is listed and passes is told.
//
// Environment: STRANGERS_QUICK=1 (the cases of the quick form), STRANGERS_ONLY
// (a regular expression on "suite/case"; "requests/client" is recordRequests alone),
// STRANGERS_ON=kafka (the native cluster alone, to see what Kafka itself fails).
func TestStrangers(t *testing.T) {
	known, err := readKnown("strangers/known.txt")
	if err != nil {
		t.Fatal(err)
	}
	run := &strangersRun{
		known: known, quick: os.Getenv("STRANGERS_QUICK") == "1", only: regexp.MustCompile(os.Getenv("STRANGERS_ONLY")),
		kafkaAlone: os.Getenv("STRANGERS_ON") == "kafka",
	}
	if run.kafkaAlone && os.Getenv("STRANGERS_ONLY") == "" {
		t.Log("every case of every suite against Kafka: this takes long")
	}
	requestsAlone := strings.HasPrefix(run.only.String(), "requests")
	if requestsAlone || run.only.String() == "" && !run.quick && !run.kafkaAlone {
		t.Run("requests", func(t *testing.T) { recordRequests(t, run.only) })
	}
	if requestsAlone {
		return // the suites would be fetched and built to find no such case
	}
	for _, s := range []*strangerSuite{kgoSuite, kafkaPythonSuite, saramaSuite, librdkafkaSuite, librdkafkaLoadSuite()} {
		t.Run(s.name, func(t *testing.T) { run.suite(t, s) })
	}
}

// strangerSuite is a test suite that comes from a registry.
type strangerSuite struct {
	name string
	// setUp fetches and builds the suite, and returns its cases.
	setUp func(ctx context.Context, t *testing.T) ([]string, error)
	// command runs one case.
	command func(h strangerHost, name string) *exec.Cmd
	// passed and skipped are said in a case's output; a case that says neither
	// has failed.
	passed, skipped *regexp.Regexp
	quick           *regexp.Regexp             // cases of the quick form
	jobs            int                        // cases that may run side by side
	inTurn          *regexp.Regexp             // cases that wait until those before them have ended; may be nil
	limit           time.Duration              // of one case
	broker, node    []string                   // settings beyond the usual
	toxic           bool                       // it cuts connections, by a toxiproxy between clients and cluster
	prepare         func(h strangerHost) error // before the first case; may be nil
}

// strangerHost is what a suite is run against.
type strangerHost struct {
	name  string
	seeds []string
	dir   string // for what the cases print

	kafka     *harness.KafkaDist
	toxiproxy string // URL of its API
}

type strangersRun struct {
	known      knownFailures
	quick      bool
	kafkaAlone bool
	only       *regexp.Regexp
}

type caseResult int

const (
	caseFailed caseResult = iota
	casePassed
	caseSkipped // by its own judgement
)

func (r *strangersRun) suite(t *testing.T, s *strangerSuite) {
	if r.quick && s.quick == nil {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
	defer cancel()
	all, err := s.setUp(ctx, t)
	if err != nil {
		t.Fatal(err)
	}
	var cases []string
	unrun := 0
	for _, name := range all {
		id := s.name + "/" + name
		if !r.only.MatchString(id) || !inSlice(t, id) || r.quick && !s.quick.MatchString(name) {
			continue
		}
		if k := r.known.find(id); k != nil && k.where == "unrun" {
			unrun++
			continue
		}
		cases = append(cases, name)
	}
	if len(cases) == 0 {
		return
	}
	dir := harness.RunDir(t)
	if r.kafkaAlone {
		results := s.run(ctx, t, nativeHost(t, dir, s), cases)
		t.Logf("%s against Kafka alone: %s", s.name, countResults(results))
		return
	}
	begin := time.Now()
	var results map[string]caseResult
	// A test of its own: what it starts is gone when Kafka is asked, and its ports are free.
	t.Run("nodes", func(t *testing.T) { results = r.onNodes(ctx, t, nodesHost(t, dir, s), s, cases) })
	if results == nil {
		return // it said why
	}
	var plain map[string]caseResult
	if unknown := r.unexplained(s, failedOf(cases, results)); len(unknown) > 0 {
		t.Run("kafka", func(t *testing.T) { plain = s.run(ctx, t, nativeHost(t, dir, s), unknown) })
	}
	r.judge(t, s, results, plain)
	t.Logf("%s: %s, %d not run, in %s", s.name, countResults(results), unrun, time.Since(begin).Round(time.Second))
}

// onNodes runs cases against the nodes.
func (r *strangersRun) onNodes(ctx context.Context, t *testing.T, host strangerHost, s *strangerSuite, cases []string) map[string]caseResult {
	results := s.run(ctx, t, host, cases)
	if again := r.unexplained(s, failedOf(cases, results)); r.quick && len(again) > 0 {
		// Many cases depend on timing. A full run gives none a second try.
		t.Logf("%v fail and are run again", again)
		maps.Copy(results, s.run(ctx, t, host, again))
	}
	return results
}

func failedOf(cases []string, results map[string]caseResult) (failed []string) {
	for _, name := range cases {
		if results[name] == caseFailed {
			failed = append(failed, name)
		}
	}
	return failed
}

// unexplained are the cases that Kafka is asked about: those that are not listed and, except in
// the quick form, those listed as failing there too. For the others its response would change nothing.
func (r *strangersRun) unexplained(s *strangerSuite, failed []string) []string {
	return slices.DeleteFunc(slices.Clone(failed), func(name string) bool {
		k := r.known.find(s.name + "/" + name)
		return k != nil && (r.quick || k.where != "kafka")
	})
}

// judge compares the results with the list.
func (r *strangersRun) judge(t *testing.T, s *strangerSuite, results, plain map[string]caseResult) {
	for name, got := range results {
		id := s.name + "/" + name
		k := r.known.find(id)
		onKafka, asked := plain[name]
		switch {
		case got != caseFailed && k != nil && k.where != "sometimes":
			t.Logf("%s does not fail: line %d of known.txt could be shorter", id, k.line)
		case got != caseFailed:
		case k == nil && asked && onKafka == caseFailed:
			t.Errorf("%s fails, also against plain Kafka: list it in known.txt", id)
		case k == nil:
			t.Errorf("%s fails here, and not against plain Kafka", id)
		case asked && k.where == "kafka" && onKafka != caseFailed:
			t.Errorf("%s fails here and not against plain Kafka, line %d of known.txt says that it does", id, k.line)
		}
	}
}

// run runs cases against one host, each in a process of its own.
func (s *strangerSuite) run(ctx context.Context, t *testing.T, h strangerHost, cases []string) map[string]caseResult {
	results := map[string]caseResult{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, s.jobs)
	for _, name := range cases {
		if s.inTurn != nil && s.inTurn.MatchString(name) {
			wg.Wait()
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			begin := time.Now()
			got, err := s.one(ctx, h, name)
			mu.Lock()
			defer mu.Unlock()
			results[name] = got
			said := [...]string{"fails", "passes", "skips itself"}[got]
			if err != nil {
				said += ": " + err.Error()
			}
			t.Logf("%s/%s, %s (%s): %s", s.name, name, h.name, time.Since(begin).Round(100*time.Millisecond), said)
		})
	}
	wg.Wait()
	return results
}

func (s *strangerSuite) one(ctx context.Context, h strangerHost, name string) (caseResult, error) {
	ctx, cancel := context.WithTimeout(ctx, s.limit)
	defer cancel()
	path := filepath.Join(h.dir, fileName.ReplaceAllString(name, "_")+".out")
	out, err := os.Create(path)
	if err != nil {
		return caseFailed, err
	}
	defer out.Close()
	cmd := s.command(h, name)
	cmd.Stdout, cmd.Stderr = out, out
	p, err := harness.StartProcess(s.name, cmd)
	if err != nil {
		return caseFailed, err
	}
	if err = p.Wait(ctx); err != nil {
		return caseFailed, fmt.Errorf("%w; %s", err, path)
	}
	text, err := os.ReadFile(path)
	switch {
	case err != nil:
		return caseFailed, err
	case s.passed.Match(text):
		return casePassed, nil
	case s.skipped.Match(text):
		return caseSkipped, nil
	}
	return caseFailed, errors.New("it says neither that it passed nor that it was skipped: " + path)
}

var fileName = regexp.MustCompile(`[^A-Za-z0-9_.-]+`)

func countResults(results map[string]caseResult) string {
	var n [3]int
	for _, r := range results {
		n[r]++
	}
	return fmt.Sprintf("%d cases pass, %d fail, %d skip themselves", n[casePassed], n[caseFailed], n[caseSkipped])
}

// nodesHost starts three nodes before three brokers.
func nodesHost(t *testing.T, dir string, s *strangerSuite) strangerHost {
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Dir: filepath.Join(dir, "nodes"),
		Settings: func(n *harness.Node) []string {
			if !s.toxic {
				return s.node
			}
			return append([]string{"advertised_listeners=PLAINTEXT://" + toxicAddr(n.ID)}, s.node...)
		},
		Prepare: func(_ *testing.T, n *harness.Node) { n.Broker.Settings = append(n.Broker.Settings, s.broker...) },
	})
	return s.host(t, dir, "nodes", c.Bootstrap())
}

// nativeHost starts a native cluster of three brokers.
func nativeHost(t *testing.T, dir string, s *strangerSuite) strangerHost {
	k := harness.Native(t, "kafka", "a native cluster", nil, func(id int) []string {
		all := append([]string{"min.insync.replicas=1"}, s.broker...) // the suites make topics of one replica, too
		if s.toxic {
			all = append(all, "advertised.listeners=PLAINTEXT://"+toxicAddr(id))
		}
		return all
	})
	return s.host(t, dir, "kafka", k.Seeds)
}

func (s *strangerSuite) host(t *testing.T, dir, name string, seeds []string) strangerHost {
	h := strangerHost{name: name, seeds: seeds, dir: filepath.Join(dir, "cases-"+name), kafka: harness.Kafka(t)}
	if err := os.MkdirAll(h.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if s.toxic {
		h.toxiproxy = startToxiproxy(t, seeds).api.URL
	}
	if s.prepare != nil {
		if err := s.prepare(h); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

func (h strangerHost) bootstrap() string { return strings.Join(h.seeds, ",") }

func (h strangerHost) file(name string) string { return filepath.Join(h.dir, name) }

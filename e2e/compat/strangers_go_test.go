//go:build e2e

package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// goStranger is the test suite of a Go module of go.mod, at the version there.
type goStranger struct {
	module, pkg string
	tags        string
	files       string         // where its cases are
	mentions    *regexp.Regexp // what a case that talks to a broker mentions; nil: all do
	env         func(h strangerHost) []string
	program     string
}

var (
	goPassed  = regexp.MustCompile(`(?m)^--- PASS: `)
	goSkipped = regexp.MustCompile(`(?m)^--- SKIP: `)
)

var kgoTests = &goStranger{
	module: "github.com/twmb/franz-go", pkg: "pkg/kgo", files: "*_test.go",
	mentions: regexp.MustCompile(`\b(newTestClient|testClientOpts|getSeedBrokers|adm|tmpTopic\w*)\(`),
	env: func(h strangerHost) []string {
		return []string{"KGO_SEEDS=" + h.bootstrap(), "KGO_TEST_RF=3", "KGO_TEST_RECORDS=50000", "KGO_LOG_LEVEL=info"}
	},
}

var kgoSuite = &strangerSuite{
	name: "kgo", setUp: kgoTests.setUp, command: kgoTests.command, passed: goPassed, skipped: goSkipped,
	quick: regexp.MustCompile(`^Test(GroupETL|Issue\d+|PauseIssue.*|ConsumeRegex|AddRemovePartitions|Client_Produce.*)$`),
	jobs:  2, limit: 5 * time.Minute,
	node: []string{"raft.max_entry_bytes=16MiB"}, // a case asks for a topic with batches of 10 MiB
}

var saramaTests = &goStranger{
	module: "github.com/IBM/sarama", tags: "functional", files: "functional_*_test.go",
	env: func(h strangerHost) []string {
		return []string{"TOXIPROXY_ADDR=" + h.toxiproxy, "KAFKA_VERSION=" + h.kafka.Version}
	},
}

// Its cases share their topics, so they run one after the other.
var saramaSuite = &strangerSuite{
	name: "sarama", setUp: saramaTests.setUp, command: saramaTests.command, passed: goPassed, skipped: goSkipped,
	jobs: 1, limit: 3 * time.Minute, toxic: true,
	node: []string{"topics.auto_create_topics_enable=false"}, // as its brokers have it
}

// setUp compiles the module's tests and lists the cases that talk to a broker.
func (g *goStranger) setUp(ctx context.Context, t *testing.T) ([]string, error) {
	if _, err := harness.RunToolIn(ctx, "..", "go", "mod", "download", g.module); err != nil {
		return nil, err
	}
	root, err := harness.RunToolIn(ctx, "..", "go", "list", "-m", "-f", "{{.Dir}}", g.module)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(strings.TrimSpace(root), g.pkg)
	into, err := harness.Cached("strangers-"+filepath.Base(g.module), []byte(dir+g.tags+runtime.Version()), func(into string) error {
		_, err := harness.RunTool(ctx, "go", "test", "-C", dir, "-c", "-tags", g.tags, "-o", filepath.Join(into, "suite.test"), ".")
		return err
	})
	if err != nil {
		return nil, err
	}
	g.program = filepath.Join(into, "suite.test")
	files, err := filepath.Glob(filepath.Join(dir, g.files))
	if err != nil {
		return nil, err
	}
	var cases []string
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			return nil, err
		}
		cases = append(cases, goCases(string(text), g.mentions)...)
	}
	if len(cases) == 0 {
		return nil, fmt.Errorf("no case found in %s", dir)
	}
	slices.Sort(cases)
	return cases, nil
}

var goTestFunc = regexp.MustCompile(`(?ms)^func (Test\w+)\(\w+ \*testing\.T\) \{.*?^\}`)

// goCases are the test functions of a file that mention something.
func goCases(text string, mentions *regexp.Regexp) []string {
	var out []string
	for _, m := range goTestFunc.FindAllStringSubmatch(text, -1) {
		if mentions == nil || mentions.MatchString(m[0]) {
			out = append(out, m[1])
		}
	}
	return out
}

func (g *goStranger) command(h strangerHost, name string) *exec.Cmd {
	cmd := exec.Command(g.program, "-test.v", "-test.run", "^"+name+"$")
	cmd.Env = append(os.Environ(), g.env(h)...)
	cmd.Dir = h.dir
	return cmd
}

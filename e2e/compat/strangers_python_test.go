//go:build e2e

package compat

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// pythonStranger is the integration test suite of kafka-python, out of its
// source distribution.
type pythonStranger struct {
	python  string // of a virtual environment with the library and pytest
	sources string
}

var kafkaPythonTests = &pythonStranger{}

var kafkaPythonSuite = &strangerSuite{
	name: "kafka-python", setUp: kafkaPythonTests.setUp, command: kafkaPythonTests.command,
	passed: regexp.MustCompile(`(?m)^=+ \d+ passed`), skipped: regexp.MustCompile(`(?m)^=+ \d+ skipped`),
	jobs: 2, limit: 3 * time.Minute,
	quick: regexp.MustCompile(`^(admin|consumer)\.test_(create|delete|describe|list|alter|kafka_consumer_)`),
	// They have one transactional id and one topic.
	inTurn: regexp.MustCompile(`^producer\.test_transactional_`),
	// As the brokers have it that the suite starts by itself.
	broker: []string{"group.min.session.timeout.ms=1000", "auto.create.topics.enable=true", "num.partitions=4", "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"},
	node: []string{"topics.num_partitions=4"},
}

func (p *pythonStranger) setUp(ctx context.Context, _ *testing.T) ([]string, error) {
	const file = "strangers/requirements.txt"
	requirements, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	library := regexp.MustCompile(`(?m)^kafka-python==\S+$`).FindString(string(requirements))
	if library == "" {
		return nil, errors.New(file + " names no version of kafka-python")
	}
	if p.python, err = harness.VirtualEnv(ctx, "strangers-python", file); err != nil {
		return nil, err
	}
	into, err := harness.Cached("strangers-kafka-python", []byte(library), func(into string) error {
		if _, err := harness.RunTool(ctx, p.python, "-m", "pip", "download", "-q", "--disable-pip-version-check", "--no-deps", "--no-binary", ":all:", "-d", into, library); err != nil {
			return err
		}
		archives, err := filepath.Glob(filepath.Join(into, "*.tar.gz"))
		if err != nil || len(archives) != 1 {
			return errors.Join(errors.New("no source distribution of "+library), err)
		}
		_, err = harness.RunTool(ctx, "tar", "-xzf", archives[0], "-C", into, "--strip-components=1")
		return err
	})
	if err != nil {
		return nil, err
	}
	p.sources = into
	// Two files of the tests are not in the distribution.
	service, err := os.ReadFile("strangers/service.py")
	if err != nil {
		return nil, err
	}
	if err := errors.Join(
		os.WriteFile(filepath.Join(into, "test", "service.py"), service, 0o644),
		os.WriteFile(filepath.Join(into, "test", "__init__.py"), nil, 0o644),
	); err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(into, "test", "integration", "test_*_integration.py"))
	if err != nil {
		return nil, err
	}
	var cases []string
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			return nil, err
		}
		short := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(f), "test_"), "_integration.py")
		for _, m := range regexp.MustCompile(`(?m)^def (test_\w+)\(`).FindAllStringSubmatch(string(text), -1) {
			cases = append(cases, short+"."+m[1])
		}
	}
	if len(cases) == 0 {
		return nil, errors.New("no case found in " + into)
	}
	slices.Sort(cases)
	return cases, nil
}

// command runs a case with all its parameters.
func (p *pythonStranger) command(h strangerHost, name string) *exec.Cmd {
	file, function, _ := strings.Cut(name, ".")
	cmd := exec.Command(p.python, "-B", "-m", "pytest", "-p", "no:cacheprovider", "--color=no", "--log-level=INFO",
		"test/integration/test_"+file+"_integration.py::"+function)
	cmd.Dir = p.sources
	cmd.Env = append(os.Environ(), "KAFKA_URI=kafka://"+h.seeds[0], "KAFKA_VERSION="+h.kafka.Version,
		"KAFKA_ROOT="+h.dir, "PYTHONDONTWRITEBYTECODE=1") // a broker would be started from there; none is
	return cmd
}

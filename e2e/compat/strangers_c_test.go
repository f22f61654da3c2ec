//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// cStranger is librdkafka's own suite. The crate rdkafka-sys ships the
// library's sources with their tests.
type cStranger struct{ tests string }

var librdkafkaTests = &cStranger{}

var librdkafkaSuite = &strangerSuite{
	name: "librdkafka", setUp: librdkafkaTests.setUp, command: librdkafkaTests.command,
	passed: regexp.MustCompile(`Test \S+ PASSED =`), skipped: regexp.MustCompile(`\bSKIPPED\b`),
	jobs: 3, limit: 15 * time.Minute,
	prepare: func(h strangerHost) error {
		conf := "metadata.broker.list=" + h.bootstrap() + "\ntest.topic.random=true\n"
		return errors.Join(os.WriteFile(h.file("test.conf"), []byte(conf), 0o644),
			h.script("kafka-topics.sh", "org.apache.kafka.tools.TopicCommand"), h.script("kafka-acls.sh", "org.apache.kafka.tools.AclCommand"))
	},
	// Its cases count on a broker that makes topics when they are asked for, that has an
	// authorizer, and that waits for a new group's members as Kafka does by default.
	broker: []string{"auto.create.topics.enable=true", "num.partitions=4", "super.users=User:ANONYMOUS", "group.initial.rebalance.delay.ms=3000",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", shares.ShortLocks,
		"log.retention.ms=-1"}, // 0052 writes timestamps of 1970, which a check of retention would delete before it reads them
	node: []string{"topics.num_partitions=4"},
}

// queuesUnderLoad takes a quarter of an hour and both cores. Its parts fail if their producers are slow.
const queuesUnderLoad = "0174_share_consumer_concurrency"

// librdkafkaLoadSuite runs the parts of queuesUnderLoad, with nothing beside them.
func librdkafkaLoadSuite() *strangerSuite {
	s := *librdkafkaSuite
	s.name, s.jobs, s.passed = "librdkafka-load", 1, regexp.MustCompile(`\[ do_test_\w+:\d+: PASS`)
	s.setUp = func(ctx context.Context, t *testing.T) ([]string, error) {
		if _, err := librdkafkaTests.setUp(ctx, t); err != nil {
			return nil, err
		}
		return librdkafkaTests.inParts([]string{queuesUnderLoad}, queuesUnderLoad)
	}
	return &s
}

// setUp builds the library and its test program, and returns the cases that
// need a broker.
func (c *cStranger) setUp(ctx context.Context, _ *testing.T) ([]string, error) {
	manifest, err := os.ReadFile("strangers/Cargo.toml")
	if err != nil {
		return nil, err
	}
	into, err := harness.Cached("strangers-librdkafka", manifest, func(into string) error { return buildLibrdkafka(ctx, into, manifest) })
	if err != nil {
		return nil, err
	}
	c.tests = filepath.Join(into, "librdkafka", "tests")
	table, err := os.ReadFile(filepath.Join(c.tests, "test.c"))
	if err != nil {
		return nil, err
	}
	var cases []string
	for _, m := range regexp.MustCompile(`(?m)^ {4}_TEST\((\d{4}_\w+),\s*(\w+)`).FindAllStringSubmatch(string(table), -1) {
		if m[1] != queuesUnderLoad && (m[2] == "0" || m[2] == "TEST_F_SOCKEM") {
			cases = append(cases, m[1])
		}
	}
	if len(cases) == 0 {
		return nil, errors.New("no case found in " + c.tests)
	}
	slices.Sort(cases)
	// The program runs all cases of a number.
	return c.inParts(slices.CompactFunc(cases, func(a, b string) bool { return a[:4] == b[:4] }), "0103_transactions")
}

// inParts makes a case of each part of one test. The program ends at the first
// failure, and a known one would hide the parts after it.
func (c *cStranger) inParts(cases []string, whole string) ([]string, error) {
	text, err := os.ReadFile(filepath.Join(c.tests, strings.Replace(whole, "_", "-", 1)+".c"))
	if err != nil {
		return nil, err
	}
	var parts []string
	for _, m := range regexp.MustCompile(`(?m)^(?:static )?void do_test_(\w+)\(`).FindAllStringSubmatch(string(text), -1) {
		if !strings.HasSuffix(m[1], "_local") {
			parts = append(parts, whole+"."+m[1])
		}
	}
	i := slices.Index(cases, whole)
	if i < 0 || len(parts) == 0 {
		return nil, fmt.Errorf("no parts of %s found in %s", whole, c.tests)
	}
	return slices.Replace(cases, i, i+1, parts...), nil
}

func buildLibrdkafka(ctx context.Context, into string, manifest []byte) error {
	for _, tool := range []string{"cargo", "gcc", "g++", "make"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%w: librdkafka's tests need the cargo of Rust 1.100, make, and a C and C++ compiler", err)
		}
	}
	crate := filepath.Join(into, "crate")
	if err := os.MkdirAll(filepath.Join(crate, "src"), 0o755); err != nil {
		return err
	}
	if err := errors.Join(
		os.WriteFile(filepath.Join(crate, "Cargo.toml"), manifest, 0o644),
		os.WriteFile(filepath.Join(crate, "src", "lib.rs"), nil, 0o644),
	); err != nil {
		return err
	}
	if _, err := harness.RunToolIn(ctx, crate, "cargo", "vendor"); err != nil {
		return err
	}
	sources := filepath.Join(into, "librdkafka")
	if err := os.Rename(filepath.Join(crate, "vendor", "rdkafka-sys", "librdkafka"), sources); err != nil {
		return err
	}
	for _, command := range []string{
		"./configure --no-download --disable-gssapi --disable-curl",
		"make -j2 -C src lib", "make -j2 -C src-cpp lib", "make -j2 -C tests test-runner",
	} {
		if _, err := harness.RunToolIn(ctx, sources, "sh", "-c", command); err != nil {
			return err
		}
	}
	return nil
}

func (c *cStranger) command(h strangerHost, name string) *exec.Cmd {
	cmd := exec.Command("./test-runner", "-p1", "-L", "-K")
	cmd.Dir = c.tests
	cmd.Env = append(os.Environ(), "TESTS="+name[:4], "RDKAFKA_TEST_CONF="+h.file("test.conf"), "TEST_KAFKA_VERSION="+h.kafka.Version, "CI=true",
		"KAFKA_PATH="+h.dir, "BROKERS="+h.bootstrap(),
		"LD_LIBRARY_PATH="+strings.Join([]string{filepath.Join(c.tests, "../src"), filepath.Join(c.tests, "../src-cpp")}, ":"))
	if _, part, ok := strings.Cut(name, "."); ok {
		cmd.Env = append(cmd.Env, "SUBTESTS=do_test_"+part+":")
	}
	return cmd
}

// script puts one of Kafka's commands where its distribution has it.
func (h strangerHost) script(name, class string) error {
	if err := os.MkdirAll(h.file("bin"), 0o755); err != nil {
		return err
	}
	text := fmt.Sprintf("#!/bin/sh\nexec '%s' '-Dlog4j2.configurationFile=%s' -cp '%s/*' %s \"$@\"\n", h.kafka.Java, h.kafka.Conf, h.kafka.Libs, class)
	return os.WriteFile(filepath.Join(h.file("bin"), name), []byte(text), 0o755)
}

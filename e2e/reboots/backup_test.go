//go:build e2e

package reboots

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	tutorial = "../docs/start/one-machine.md"
	// audited is the topic that is deleted. It stands for the tutorial's topic.
	audited = "orders"
)

// follow runs a command of the tutorial. More arguments stand in for the answer to its question.
func (s *site) follow(line string, more ...string) {
	s.t.Helper()
	if !strings.Contains(readFile(s.t, tutorial), "sudo "+line) {
		s.t.Fatalf("the tutorial does not show %q", line)
	}
	s.first.run(strings.Join(append([]string{strings.ReplaceAll(line, "trial", audited)}, more...), " "))
}

// auditClients are a producer and a group of Java and of librdkafka.
type auditClients struct {
	javaProducer  *harness.JavaProducer
	javaConsumer  *harness.Lines
	python        *harness.Lines
	pythonProcess *harness.Process
}

func (s *site) startAuditClients() *auditClients {
	c := &auditClients{javaConsumer: harness.NewLines(), python: harness.NewLines()}
	var err error
	c.pythonProcess, err = harness.StartProcess("audit", harness.CommandTo(c.python, s.python, "-B", "reboots/testdata/audit.py", bootstrap, audited))
	check(s.t, err)
	consumer, err := harness.Kafka(s.t).StartJava(s.dir, "org.apache.kafka.tools.VerifiableConsumer", c.javaConsumer, c.javaConsumer,
		"--bootstrap-server", bootstrap, "--topic", audited, "--group-id", "java", "--verbose")
	check(s.t, err)
	s.t.Cleanup(func() { check(s.t, errors.Join(consumer.Kill9(), c.pythonProcess.Kill9())) })

	c.javaProducer = harness.StartJavaProducer(s.t, s.dir, []string{bootstrap}, audited, 50)
	return c
}

var (
	ackedByJava    = regexp.MustCompile(`"producer_send_success".*"value":"([^"]+)"`)
	readByJava     = regexp.MustCompile(`"record_data".*"value":"([^"]+)"`)
	ackedByPython  = regexp.MustCompile(`(?m)^acknowledged (.*)\n`)
	readByPython   = regexp.MustCompile(`(?m)^consumed (.*)\n`)
	failedByPython = regexp.MustCompile(`(?m)^failed (.*)\n`)
)

func valuesIn(said *harness.Lines, pattern *regexp.Regexp) (values []string) {
	for _, m := range pattern.FindAllStringSubmatch(said.Text(), -1) {
		values = append(values, m[1])
	}
	return values
}

// acknowledged returns the values of Java's producer and of librdkafka's, in the order of their acknowledgements.
func (c *auditClients) acknowledged() (java, python []string) {
	return valuesIn(c.javaProducer.Stdout, ackedByJava), valuesIn(c.python, ackedByPython)
}

// awaitRecords returns when each producer has got 100 more acknowledgements.
func (c *auditClients) awaitRecords(s *site, when string) {
	javaBefore, pythonBefore := c.acknowledged()
	harness.WaitFor(s.t, "acknowledgements "+when, patience, func(context.Context) error {
		if java, python := c.acknowledged(); len(java) < len(javaBefore)+100 || len(python) < len(pythonBefore)+100 {
			return fmt.Errorf("Java has %d more, and librdkafka %d", len(java)-len(javaBefore), len(python)-len(pythonBefore))
		}
		return nil
	})
}

func lacks(got, want []string) error {
	has := make(map[string]bool)
	for _, value := range got {
		has[value] = true
	}
	if missing := slices.DeleteFunc(slices.Clone(want), func(value string) bool { return has[value] }); len(missing) > 0 {
		return fmt.Errorf("%d of %d records are missing, the first of them %s", len(missing), len(want), missing[0])
	}
	return nil
}

// backUpAndRestore is the tutorial for one machine, with applications that run through the deletion and the restore.
//
// Environment: MACHINE_DEB is a package that takes the place of the installed program.
func (s *site) backUpAndRestore() {
	s.furnish()
	if deb := os.Getenv("MACHINE_DEB"); deb != "" {
		s.first.offerPackage(deb)
		s.follow("apt install ./dist/lockstep_*_amd64.deb", "-y")
	}
	s.follow("lockstep init kafka-1.example")
	s.follow("lockstep migrate", "--yes")
	s.follow("lockstep status --wait 1m")
	c := s.startAuditClients()
	s.wantFailure("lockstep backup enable /home/kafka", "the unit lockstep cannot write")
	s.wantFailure("lockstep backup check", "no node that is up writes a backup")
	s.follow("lockstep backup enable /var/backups/kafka")
	s.follow("lockstep backup check")

	c.awaitRecords(s, "before the deletion")
	java, python := c.acknowledged()
	want := slices.Concat(java, python)
	s.follow("lockstep backup now")
	s.eventually("the deletion", admin, func(ctx context.Context, cl *kgo.Client) error {
		req := &kmsg.DeleteTopicsRequest{TimeoutMillis: 30_000, TopicNames: []string{audited}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new(audited)}}}
		_, err := req.RequestWith(ctx, cl)
		return err
	})
	java, python = c.acknowledged()
	c.awaitRecords(s, "after the deletion")

	failedBefore := len(valuesIn(c.python, failedByPython))
	s.follow("lockstep restore trial", "--yes")
	c.awaitRecords(s, "after the restore")
	c.javaProducer.Stop(s.t)
	javaLater, pythonLater := c.acknowledged()
	want = slices.Concat(want, javaLater[len(java):], pythonLater[len(python):])
	harness.WaitFor(s.t, "both groups to read every record", patience, func(context.Context) error {
		return errors.Join(lacks(valuesIn(c.javaConsumer, readByJava), want), lacks(valuesIn(c.python, readByPython), want))
	})
	if failed := len(valuesIn(c.python, failedByPython)) - failedBefore; failed > 0 {
		s.t.Errorf("librdkafka gave up %d records during the restore", failed)
	}

	s.follow("lockstep backup now")
	s.breakAndRepairKey()
	s.follow("lockstep leave --keep-this-broker", "--yes", "--disconnect-clients")
	check(s.t, lacks(slices.Collect(maps.Values(s.readTopic(audited))), want))
	check(s.t, lacks(s.exported(), want))
	s.t.Logf("RESULT %s: %d records are in the topic, in the export, and were read by both groups", s.t.Name(), len(want))
}

func (s *site) wantFailure(line, text string) {
	s.t.Helper()
	if c := s.first.start(line); c.finish() == 0 || !strings.Contains(c.said.Text(), text) {
		s.t.Fatalf("%s does not fail with %q", line, text)
	}
}

// breakAndRepairKey makes the key private to root.
func (s *site) breakAndRepairKey() {
	s.first.run("chgrp root /etc/lockstep/backup.key")
	s.wantFailure("lockstep config >/dev/null", "the unit lockstep cannot read")
	s.wantFailure("lockstep doctor", "the unit lockstep cannot read")

	s.first.run("systemctl stop lockstep")
	s.wantFailure("lockstep status", "sudo systemctl start lockstep")
	s.wantFailure("lockstep serve", "belongs to the user lockstep")
	s.first.run("systemctl start lockstep; lockstep status --wait 1m")
	s.wantFailure("lockstep backup check", "permission denied")
	s.write(shop, "with a broken backup")

	s.first.run("lockstep backup enable; lockstep backup check; lockstep config >/dev/null")
}

func (s *site) exported() (values []string) {
	s.follow("lockstep backup export trial", "--from /var/backups/kafka --key-file /etc/lockstep/backup.key >/root/export.json")
	for line := range strings.Lines(s.first.read("/root/export.json")) {
		var record struct{ Payload string }
		check(s.t, json.Unmarshal([]byte(line), &record))
		values = append(values, record.Payload)
	}
	return values
}

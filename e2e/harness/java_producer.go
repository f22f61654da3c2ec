//go:build e2e

package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// JavaProducer is Kafka's verifiable producer running beside a test: numbered
// records, idempotent, acks=all.
type JavaProducer struct {
	Proc   *Process
	Stdout *Lines
	Stderr *Lines
}

// IdempotentConfig writes a producer configuration for the verifiable producer,
// whose own default is to retry nothing: it would report every record that a
// planned change of leader touched as failed.
func IdempotentConfig(t *testing.T, dir string, more ...string) string {
	t.Helper()
	path := filepath.Join(dir, "java-producer.properties")
	if err := os.WriteFile(path, []byte(strings.Join(append([]string{
		"enable.idempotence=true", "retries=2147483647", "delivery.timeout.ms=120000",
		"request.timeout.ms=10000", "retry.backoff.ms=50", "reconnect.backoff.ms=50", "reconnect.backoff.max.ms=200",
	}, more...), "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// StartJavaProducer sends rate records a second until stop. It may have settings
// beside the usual.
func StartJavaProducer(t *testing.T, dir string, bootstrap []string, topic string, rate int, more ...string) *JavaProducer {
	t.Helper()
	j := &JavaProducer{Stdout: NewLines(), Stderr: NewLines()}
	var err error
	j.Proc, err = Kafka(t).StartJava(dir, "org.apache.kafka.tools.VerifiableProducer", j.Stdout, j.Stderr,
		"--bootstrap-server", strings.Join(bootstrap, ","), "--topic", topic, "--acks", "-1",
		"--throughput", fmt.Sprint(rate), "--command-config", IdempotentConfig(t, dir, more...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := j.Proc.Kill9(); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	err = j.Stdout.WaitFor(ctx, func(all []string) bool { return len(all) > 100 || j.Proc.Exited() })
	if err != nil || j.Proc.Exited() {
		t.Fatalf("verifiable producer does not get going: %v\n%s", err, LastBytes(j.Stderr.Text()+j.Stdout.Text(), 3000))
	}
	return j
}

// Stop ends the producer, which sends off what it holds, and returns what was
// acknowledged. A producer that cannot get rid of its records fails the test.
func (j *JavaProducer) Stop(t *testing.T) []ToolAck {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	if err := j.Proc.Stop(ctx); err != nil {
		t.Errorf("the verifiable producer has records that are never acknowledged: %v", err)
	}
	acks, failed, err := ParseAcks(j.Stdout.Text())
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("verifiable producer: %d records acknowledged, %d failed", len(acks), len(failed))
	if len(failed) > 0 {
		t.Errorf("verifiable producer: %d records failed in spite of retries, the first with %q\n%s", len(failed), failed[0], LastBytes(j.Stderr.Text(), 2000))
	}
	return acks
}

// CheckJava compares the verifiable producer's acknowledgements with each
// broker: every record at its offset, no value twice.
func CheckJava(t *testing.T, acks []ToolAck, dumps map[int]Dump) {
	t.Helper()
	for id, d := range dumps {
		if err := AcksAt(acks, d); err != nil {
			t.Errorf("verifiable producer, broker of node %d: %v", id, err)
		}
		seen := map[string]bool{}
		for p, records := range d {
			for _, r := range records {
				if seen[r.Value] {
					t.Errorf("verifiable producer, broker of node %d: value %s stands twice, again at %d/%d", id, r.Value, p, r.Offset)
				}
				seen[r.Value] = true
			}
		}
	}
}

//go:build e2e

package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
)

// ToolAck is one acknowledgement as org.apache.kafka.tools.VerifiableProducer
// prints it.
type ToolAck struct {
	Name      string `json:"name"`
	Value     string `json:"value"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Message   string `json:"message"` // of a failure
}

// ParseAcks takes the acknowledgements out of the producer's output, one JSON
// object a line, and the messages of the failures it reports. The record that the
// producer's own shutdown interrupts was never sent, and is no failure.
func ParseAcks(out string) (acks []ToolAck, failed []string, err error) {
	for line := range strings.Lines(out) {
		var a ToolAck
		if !strings.HasPrefix(line, "{") {
			continue
		}
		if err := json.Unmarshal([]byte(line), &a); err != nil {
			return nil, nil, fmt.Errorf("read producer output %q: %w", line, err)
		}
		switch a.Name {
		case "producer_send_success":
			acks = append(acks, a)
		case "producer_send_error":
			if a.Message != "Producer closed while send in progress" && a.Message != "Cannot perform operation after producer has been closed" {
				failed = append(failed, a.Message)
			}
		}
	}
	return acks, failed, nil
}

// VerifiableProducer sends count numbered records with acks=all and returns
// their acknowledgements; anything but one for each fails the test.
func VerifiableProducer(t *testing.T, ctx context.Context, dir, addr, topic string, count int) []ToolAck {
	t.Helper()
	out, err := Kafka(t).Tool(ctx, dir, "org.apache.kafka.tools.VerifiableProducer",
		"--bootstrap-server", addr, "--topic", topic, "--max-messages", fmt.Sprint(count), "--acks", "-1",
		"--command-config", IdempotentConfig(t, dir))
	if err != nil {
		t.Fatal(err)
	}
	acks, failed, err := ParseAcks(out)
	if err != nil {
		t.Fatal(err)
	}
	if len(acks) != count || len(failed) > 0 {
		t.Fatalf("verifiable producer: %d acknowledged and %d failed, want all %d acknowledged\n%s",
			len(acks), len(failed), count, LastBytes(out, 2000))
	}
	return acks
}

// AcksAt returns an error unless every acknowledged record stands in d at the
// offset the producer was told.
func AcksAt(acks []ToolAck, d Dump) error {
	for _, a := range acks {
		records := d[a.Partition]
		if a.Offset < 0 || a.Offset >= int64(len(records)) {
			return fmt.Errorf("record %q was acknowledged at %d/%d, which holds %d records", a.Value, a.Partition, a.Offset, len(records))
		}
		if got := records[a.Offset]; got.Offset != a.Offset || got.Value != a.Value {
			return fmt.Errorf("record %q was acknowledged at %d/%d, where %+v stands", a.Value, a.Partition, a.Offset, got)
		}
	}
	return nil
}

// Lines collects the lines that a running child prints and wakes who waits.
type Lines struct {
	mu      sync.Mutex
	partial []byte
	all     []string
	changed chan struct{} // closed and replaced when a line was added
}

func NewLines() *Lines { return &Lines{changed: make(chan struct{})} }

// Write implements io.Writer for exec.Cmd, which calls it from one goroutine.
func (l *Lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.partial = append(l.partial, b...)
	for {
		i := bytes.IndexByte(l.partial, '\n')
		if i < 0 {
			return len(b), nil
		}
		l.all = append(l.all, string(l.partial[:i]))
		l.partial = l.partial[i+1:]
		close(l.changed)
		l.changed = make(chan struct{})
	}
}

// Snapshot returns the lines so far.
func (l *Lines) Snapshot() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all[:len(l.all):len(l.all)]
}

// WaitFor returns when ok holds of the lines so far, or when ctx ends.
func (l *Lines) WaitFor(ctx context.Context, ok func([]string) bool) error {
	for {
		l.mu.Lock()
		all, changed := l.all[:len(l.all):len(l.all)], l.changed
		l.mu.Unlock()
		if ok(all) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Text returns all complete lines, each with its newline.
func (l *Lines) Text() string {
	all := l.Snapshot()
	if len(all) == 0 {
		return ""
	}
	return strings.Join(all, "\n") + "\n"
}

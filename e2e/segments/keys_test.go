//go:build e2e

package segments

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// TestRefillReadsEachLogOnce refills a compacted partition whose replicas are out of step: 80 % of its keys are overwritten, and
// only one broker has cleaned that. It logs what the node reads from sockets and files, relative to the partition's size.
func TestRefillReadsEachLogOnce(t *testing.T) {
	const mostReads = 3.5
	const keys = 4_000_000
	s := &site{Cluster: harness.NewClusterWith(t, harness.ClusterOpts{Segments: true, Groups: 1, Prepare: func(t *testing.T, n *harness.Node) {
		prepare(t, n)
		n.Settings = append(n.Settings, "recovery.scrub_bytes_per_second=64KiB")                  // too slow to count
		n.Broker.Settings = append(n.Broker.Settings, "log.cleaner.dedupe.buffer.size=117440512") // all keys in one pass
	}})}
	s.writeOverwrittenKeys(keys)
	size := s.logOf(s.Node(1)).bytes

	s.refillChangelog(s.Node(3)) // its cleaner goes through the whole copy at once
	s.await("the cleaning of the first copy", func(context.Context) error {
		if now := s.logOf(s.Node(3)).bytes; now > size*8/10 {
			return fmt.Errorf("it has %d of %d bytes", now, size)
		}
		return nil
	})

	before := s.bytesRead(s.Node(2))
	s.refillChangelog(s.Node(2))
	read := s.bytesRead(s.Node(2)) - before

	ratio := float64(read) / float64(size)
	t.Logf("the node read %d MB to refill a partition of %d MB with %d keys: %.2f times its size", read/1e6, size/1e6, keys, ratio)
	if ratio > mostReads {
		t.Errorf("want at most %.1f times", mostReads)
	}
}

// writeOverwrittenKeys leaves a log with a cleaned part, and a dirty part that is too small for the next cleaning.
func (s *site) writeOverwrittenKeys(keys int) {
	s.createChangelog()
	client, err := kgo.NewClient(append(harness.ClientOpts(s.Bootstrap()), kgo.DefaultProduceTopic(changelog.Name),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(50*time.Millisecond))...)
	must(s.T, err)
	defer client.Close()

	// A broker begins a new segment for a record that is segment.ms later than the first of the last one.
	at := time.Now().Add(-2 * time.Hour)
	writeSegment := func(count int, key func(int) int) {
		ctx, produced := s.limited(), kgo.AbortingFirstErrPromise(client)
		for i := range count {
			client.Produce(ctx, &kgo.Record{Key: fmt.Appendf(nil, "%08d", key(i)), Value: []byte("value"), Timestamp: at}, produced.Promise())
		}
		must(s.T, produced.Err())

		at = at.Add(time.Hour)
		must(s.T, client.ProduceSync(ctx, &kgo.Record{Key: []byte("next"), Value: []byte("segment"), Timestamp: at}).FirstErr())
	}

	writeSegment(keys+1, func(i int) int { return i % keys }) // the first key twice, which leaves a gap
	for _, n := range s.Serving() {
		s.await("the first cleaning", func(context.Context) error { return cleanedUpTo(n, keys) })
	}
	writeSegment(keys/5*4, func(i int) int { return i + i/4 + 1 })
}

func cleanedUpTo(n *harness.Node, offset int) error {
	text, err := os.ReadFile(n.Broker.DataDir() + "/cleaner-offset-checkpoint")
	if err != nil {
		return err
	}

	var cleaned int
	if _, line, found := strings.Cut(string(text), "\n"+changelog.Name+" 0 "); found {
		_, err = fmt.Sscan(line, &cleaned)
	}
	if err == nil && cleaned < offset {
		return fmt.Errorf("the broker of node %d has cleaned up to offset %d", n.ID, cleaned)
	}
	return err
}

// refillChangelog deletes the changelog on a node's broker, and returns when its copy is served.
func (s *site) refillChangelog(n *harness.Node) {
	s.awaitCheckpoints()
	done := loaded(n, changelog)
	s.lose(n, changelog)
	s.await("the load", done)
	s.WaitHealthyWithin(patience)
}

func (s *site) bytesRead(n *harness.Node) (read int) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Proc.PID))
	must(s.T, err)
	_, err = fmt.Sscanf(string(text), "rchar: %d", &read)
	must(s.T, err)
	return read
}

//go:build e2e

package bench

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const restartedTopic = "orders"

// TestBenchRestart is make bench-restart: the CPU time of a planned restart after many small Raft entries. The cluster has
// one node and one Raft group, so that all entries are in one log. Environment: BENCH_ENTRIES (500,000), BENCH_OLD.
func TestBenchRestart(t *testing.T) {
	t.Run("this build", func(t *testing.T) { measureRestart(t, nil) })
	if commit := os.Getenv("BENCH_OLD"); commit != "" {
		t.Run(commit, func(t *testing.T) { measureRestart(t, harness.OlderBinary(t, commit)) })
	}
}

func measureRestart(t *testing.T, program *harness.Program) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Begin: 1, Groups: 1, Program: program})
	n := c.Node(1)
	if err := harness.CreateTopic(t.Context(), n.KafkaAddr(), restartedTopic, 1, 1); err != nil {
		t.Fatal(err)
	}
	c.WaitLed(restartedTopic, 1)
	entries := harness.EnvInt(t, "BENCH_ENTRIES", 500_000)
	commitOneByOne(t, n, entries)

	n.StopProxy(t)
	began := time.Now()
	n.StartProxy(t)
	c.WaitHealthy()
	t.Logf("after %d entries, the node is healthy %.1f s after its start, and has used %.1f s of CPU",
		entries, time.Since(began).Seconds(), harness.CPUSeconds(n.Proc.PID))

	offsets, err := harness.CommittedOffsets(t.Context(), n.KafkaAddr(), "billing", restartedTopic, 1)
	if err != nil || offsets[0] != int64(entries) {
		t.Errorf("the committed offset is %d, want %d: %v", offsets[0], entries, err)
	}
}

// commitOneByOne waits for each response, so that no two commits share a Raft entry.
func commitOneByOne(t *testing.T, n *harness.Node, count int) {
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", n.KafkaAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	raw := harness.RawConn{Conn: conn, T: t}
	for offset := range int64(count) {
		req := &kmsg.OffsetCommitRequest{Version: 7, Group: "billing", Generation: -1, Topics: harness.CommitOf(restartedTopic, 0, offset+1)}
		resp := raw.Send(t, req)().(*kmsg.OffsetCommitResponse)
		if err := kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode); err != nil {
			t.Fatalf("commit offset %d: %v", offset+1, err)
		}
	}
}

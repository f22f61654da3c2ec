package requests_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

func TestLeaderThatStepsDownReleasesItsProducers(t *testing.T) {
	t.Parallel()
	for _, pid := range []int64{fsm.ClientProducerBase, -1} {
		synctest.Test(t, func(t *testing.T) {
			r := clustertest.Running(t, nil)
			topic := r.Create(r.Members[1], "t", 1)
			group := clustertest.TopicGroup(topic, 0)
			lead := r.LeaderOf(group)
			r.Produce(lead, topic, 0, clustertest.Batch(pid, 0, "first"))

			snapshot, end := io.Pipe() // Raft's main loop reads it itself, and so stalls
			defer func() { _ = end.CloseWithError(io.ErrClosedPipe) }()
			go func() { _ = lead.Node.Group(group).Raft().Restore(&raft.SnapshotMeta{Version: 1}, snapshot, 0) }()

			inFlight, queued := make(chan int16, 1), make(chan int16, 1)
			for i, got := range []chan int16{inFlight, queued} {
				watch.Pause(t.Context(), 100*time.Millisecond)
				batch := kafkawire.Part{Batch: clustertest.Batch(pid, int32(i+1), "waits")}
				lead.Cluster.Append(topic, 0, batch, time.Now().Add(time.Hour), func(a proxy.AppendResult) { got <- a.Code })
			}
			watch.Pause(t.Context(), 2500*time.Millisecond)

			if len(queued) == 0 || <-queued != kerr.NotLeaderForPartition.Code {
				t.Errorf("producer %d is not sent to the successor with a batch that Raft never got", pid)
			}
			switch {
			case pid < 0 && len(inFlight) > 0:
				t.Error("a producer without idempotence is made to retry at once")
			case pid >= 0 && (len(inFlight) == 0 || <-inFlight != kerr.RequestTimedOut.Code):
				t.Error("an idempotent producer is not told that the outcome is unknown")
			}
		})
	}
}

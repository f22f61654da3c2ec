//go:build e2e

package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// storedTopic stays for all samples of the rows that copy it.
type storedTopic struct {
	*topicLog
	ends     int64   // the sum of its partitions' end offsets
	mib      float64 // of values
	verified bool
}

// store gives a side its only topic, and returns when all brokers have it.
func (b *bench) store(s *side, stored report.Stored) *storedTopic {
	ctx, cancel := context.WithTimeout(b.t.Context(), samplePatience)
	defer cancel()
	for load, l := range s.backlogs {
		b.must(l.drop(ctx))
		delete(s.backlogs, load)
	}

	if stored.BatchRecords == 0 {
		return b.produced(ctx, s, stored.MiB)
	}
	return b.seeded(ctx, s, stored)
}

func (b *bench) produced(ctx context.Context, s *side, mib int) *storedTopic {
	load := report.LargeLoad
	p := b.producers(ctx, b.newTopic(ctx, s, load.Partitions), load)
	defer p.close()
	p.flood(ctx, samplePatience, mib<<20/load.Record/load.Producers)
	b.settle(ctx, p)

	if s.Cluster != nil { // else its own Raft log would refill the broker
		harness.WaitFor(b.t, "the checkpoints to pass the records", samplePatience, func(context.Context) error {
			if held := harness.Metric(b.t, s.Cluster.Node(wipedMachine), "lockstep_raft_log_held_bytes"); held > 32<<20 {
				return fmt.Errorf("the Raft logs hold %.0f bytes for the broker", held)
			}
			return nil
		})
	}
	return &storedTopic{topicLog: p.log, ends: p.acked.Load(), mib: float64(p.acked.Load()) * float64(load.Record) / (1 << 20)}
}

// seeded makes the topic from files. Producers cannot reach a high offset, and Lockstep would merge their small batches.
func (b *bench) seeded(ctx context.Context, s *side, stored report.Stored) *storedTopic {
	l := b.nameTopic(s, stored.Partitions)
	batchInEach := stored.Partitions * stored.BatchRecords * stored.Record
	old := harness.OldTopic{Name: l.name, Partitions: int32(stored.Partitions), Start: stored.Start, Batches: stored.MiB << 20 / batchInEach,
		Records: stored.BatchRecords, ValueBytes: stored.Record, Compacted: stored.Gap > 0, Gap: stored.Gap}
	ends := old.End() * int64(old.Partitions)

	if s.Cluster != nil {
		n := s.Cluster.Node(1)
		n.Broker.Seed(b.t, old)
		_, err := n.CLI(ctx, "adopt", l.name)
		b.must(err)
		harness.WaitFor(b.t, "the topic to show three replicas", harness.BrokerReady, l.showAllReplicas)
	} else {
		b.seedNatives(ctx, s, old)
	}

	b.awaitCopies(ctx, l, ends)
	return &storedTopic{topicLog: l, ends: ends, mib: float64(old.Batches*batchInEach) / (1 << 20)}
}

// showAllReplicas reassigns an adopted topic. It shows one replica, so Metadata would never call a copy in sync.
func (l *topicLog) showAllReplicas(ctx context.Context) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic:      l.name,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1, 2, 3}}},
	}}

	resp, err := harness.RawCall[*kmsg.AlterPartitionAssignmentsResponse](ctx, l.side.Seeds[0], req)
	if err != nil {
		return err
	}
	if resp.ErrorCode != 0 {
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func (b *bench) seedNatives(ctx context.Context, s *side, old harness.OldTopic) {
	for p := range old.Partitions {
		folder := fmt.Sprintf("%s-%d", old.Name, p)
		first := filepath.Join(s.Natives[0].DataDir(), folder)
		b.must(old.WriteLog(first))
		for _, broker := range s.Natives[1:] {
			b.must(os.CopyFS(filepath.Join(broker.DataDir(), folder), os.DirFS(first)))
		}
	}
	b.must(s.Topic(ctx, old.Name, int(old.Partitions)))
}

// awaitCopies returns when every broker has the whole topic, and the cluster knows it.
func (b *bench) awaitCopies(ctx context.Context, l *topicLog, ends int64) {
	b.must(l.drained(ctx, ends))
	harness.WaitFor(b.t, "all replicas to be in sync", harness.BrokerReady, l.inSync)
	if c := l.side.Cluster; c != nil {
		c.WaitHealthy()
	}
}

//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
	"lockstep/e2e/harness/stores"
)

const (
	// brokerDelay is how late a delayed broker gets a Produce. It leaves a read, or a command, the time to overtake the batch.
	brokerDelay = 400 * time.Millisecond
	// maxAhead is how many batches of a partition may be acknowledged before its leader's broker has them.
	maxAhead = 8
)

// earlyRun is a cluster with one Raft group, so that one node serves all partitions of a request.
type earlyRun struct {
	c       *harness.Cluster
	delayed atomic.Bool // all brokers are, so that no leadership moves
}

// TestAcknowledgementAtTheCommit checks that clients cannot tell that a node acknowledges and serves records before its broker
// has them. E2E_SEED chooses the random requests.
func TestAcknowledgementAtTheCommit(t *testing.T) {
	r := new(earlyRun)
	r.c = harness.NewClusterWith(t, harness.ClusterOpts{
		Groups:   1,
		Settings: stores.Directory(t).With("backup.interval=1h", "raft.leader_rebalance_delay=1h"),
		Seed:     func(c *harness.Cluster) { seedMigratedTopic(t, c.Node(1).Broker) },
		Via: func(b *harness.Broker) string {
			return startProduceRelay(t, b.Addr(), func([]byte) {
				if r.delayed.Load() {
					<-time.After(brokerDelay)
				}
			})
		},
	})

	t.Run("SameBytes", r.sameBytes)
	for _, read := range []struct {
		name string
		sees func(*earlyTopic)
	}{
		{"FetchFromTheBroker", (*earlyTopic).fetchFromTheBroker},
		{"FetchFromMemory", (*earlyTopic).fetchFromMemory},
		{"FetchWithAQuota", (*earlyTopic).fetchWithAQuota},
		{"ListOffsets", (*earlyTopic).listOffsets},
		{"ShareFetch", (*earlyTopic).shareFetch},
		{"DeleteRecords", (*earlyTopic).deleteRecords},
		{"Verify", (*earlyTopic).verify},
		{"Backup", (*earlyTopic).backup},
		{"GracefulStop", (*earlyTopic).gracefulStop},
		{"SuspendedBroker", (*earlyTopic).suspendedBroker},
	} {
		t.Run(read.name, func(t *testing.T) { read.sees(r.newTopic(t, read.name)) })
	}
	r.c.Verify()
	r.c.Trusted(t.Context())
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// create creates a topic, and returns its leader once that serves it. Settings are names and values in turn.
func (r *earlyRun) create(t *testing.T, topic string, partitions int32, settings ...string) *harness.Node {
	t.Helper()
	req := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 20_000, Topics: []kmsg.CreateTopicsRequestTopic{harness.NewTopic(topic, partitions, settings...)}}
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](t.Context(), r.c.Node(1).KafkaAddr(), req)
	noError(t, err)
	noError(t, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	r.c.WaitLed(topic, partitions)
	r.c.WaitHealthy()
	return r.leader(t, topic, partitions)
}

func (r *earlyRun) leader(t *testing.T, topic string, partitions int32) *harness.Node {
	t.Helper()
	leaders, err := harness.PartitionLeaders(t.Context(), r.c.Node(1), topic, partitions)
	noError(t, err)
	return r.c.Node(leaders[0])
}

// earlyTopic is a topic with one partition, and one record in each batch.
type earlyTopic struct {
	*earlyRun
	t       *testing.T
	name    string
	lead    *harness.Node
	end     int64
	created time.Time
}

func (r *earlyRun) newTopic(t *testing.T, name string) *earlyTopic {
	t.Cleanup(func() { r.delayed.Store(false) })
	return &earlyTopic{earlyRun: r, t: t, name: name, lead: r.create(t, name, 1), created: time.Now()}
}

// timestampAt makes each record the newest of its partition.
func (e *earlyTopic) timestampAt(offset int64) int64 { return e.created.UnixMilli() + offset }

func (e *earlyTopic) produce(timeout time.Duration) error {
	batch := harness.FixedBatch(fmt.Sprint("record ", e.end)).Fixed(func(b *kmsg.RecordBatch) {
		b.FirstTimestamp, b.MaxTimestamp = e.timestampAt(e.end), e.timestampAt(e.end)
	})
	base, code, _, err := harness.RawProduceBytes(e.t.Context(), e.lead.KafkaAddr(), e.name, 0, batch, timeout)
	if err = errors.Join(err, kerr.ErrorForCode(code)); err == nil {
		e.end = base + 1
	}
	return err
}

func (e *earlyTopic) brokerEnd() int64 {
	e.t.Helper()
	end, err := harness.EndOffset(e.t.Context(), e.lead.Broker.Addr(), e.name, 0)
	noError(e.t, err)
	return end
}

// produceAhead returns the offset of a record that is acknowledged, and that the leader's broker does not have. A leader may
// wait for its broker instead, for example until the other nodes have reported on a new topic.
func (e *earlyTopic) produceAhead() int64 {
	e.t.Helper()
	for range 10 {
		e.delayed.Store(false) // nothing is promised ahead of a broker that was slow with the last batch
		noError(e.t, e.produce(5*time.Second))
		e.c.WaitBrokersHold(e.c.Nodes, e.name, map[int32]int64{0: e.end})
		e.delayed.Store(true)
		noError(e.t, e.produce(5*time.Second))
		if e.brokerEnd() < e.end {
			return e.end - 1
		}
	}
	e.t.Fatal("none of 10 records was acknowledged before the leader's broker had it")
	return 0
}

func (e *earlyTopic) wantEnd(what string, got int64) {
	e.t.Helper()
	if got != e.end {
		e.t.Errorf("%s ends at %d, but the acknowledged records end at %d", what, got, e.end)
	}
}

// fetch reads from an offset without waiting, and wants every acknowledged record.
func (e *earlyTopic) fetch(offset int64) (fromMemory bool) {
	e.t.Helper()
	before := harness.Metric(e.t, e.lead, memoryFetches)
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.SessionEpoch = 12, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: e.name, Partitions: []kmsg.FetchRequestTopicPartition{fetchPartition(0, offset)}}}
	resp, err := harness.RawCall[*kmsg.FetchResponse](e.t.Context(), e.lead.KafkaAddr(), req)
	noError(e.t, err)

	p := resp.Topics[0].Partitions[0]
	noError(e.t, kerr.ErrorForCode(p.ErrorCode))
	e.wantEnd("the high watermark", p.HighWatermark)
	e.wantEnd("the response to Fetch", endOfBatches(p.RecordBatches, offset))
	return harness.Metric(e.t, e.lead, memoryFetches) > before
}

// endOfBatches returns the offset after the last of some whole batches, or from if there are none.
func endOfBatches(records []byte, from int64) int64 {
	const batchHeaderLen = 61
	for len(records) >= batchHeaderLen {
		var b kmsg.RecordBatch
		if b.ReadFrom(records) != nil {
			break
		}
		from, records = b.FirstOffset+int64(b.LastOffsetDelta)+1, records[12+b.Length:]
	}
	return from
}

// fetchFromTheBroker starts at a record that is not in memory, because no consumer had asked when it was written.
func (e *earlyTopic) fetchFromTheBroker() {
	for range 3 {
		e.produceAhead()
		if e.fetch(0) {
			e.t.Error("the Fetch was served from memory")
		}
	}
}

func (e *earlyTopic) fetchFromMemory() {
	for range 3 {
		e.fetch(e.end)
		if !e.fetch(e.produceAhead()) {
			e.t.Error("the Fetch was not served from memory")
		}
	}
}

// fetchWithAQuota sets the quota directly on the broker, so that the node must notice it by itself.
func (e *earlyTopic) fetchWithAQuota() {
	noError(e.t, e.produce(5*time.Second))
	e.awaitFetchFromMemory(true)
	e.alterQuota(kmsg.AlterClientQuotasRequestEntryOp{Key: "request_percentage", Value: 1})
	e.awaitFetchFromMemory(false)
	e.alterQuota(kmsg.AlterClientQuotasRequestEntryOp{Key: "request_percentage", Remove: true})
	e.awaitFetchFromMemory(true)
}

func (e *earlyTopic) alterQuota(op kmsg.AlterClientQuotasRequestEntryOp) {
	req := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new("busy")}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{op}}}}
	resp, err := harness.RawCall[*kmsg.AlterClientQuotasResponse](e.t.Context(), e.lead.Broker.Addr(), req)
	noError(e.t, err)
	noError(e.t, kerr.ErrorForCode(resp.Entries[0].ErrorCode))
}

func (e *earlyTopic) awaitFetchFromMemory(want bool) {
	harness.WaitFor(e.t, "the path of a Fetch at the log end", 20*time.Second, func(context.Context) error {
		e.fetch(e.end) // a node keeps batches only while consumers ask
		if got := e.fetch(e.end); got != want {
			return fmt.Errorf("served from memory: %t", got)
		}
		return nil
	})
}

func (e *earlyTopic) listOffsets() {
	const latest, maxTimestamp = -1, -3
	list := func(timestamp int64) int64 {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Timestamp = timestamp
		req := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: e.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}}
		resp, err := harness.RawCall[*kmsg.ListOffsetsResponse](e.t.Context(), e.lead.KafkaAddr(), req)
		noError(e.t, err)
		noError(e.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
		return resp.Topics[0].Partitions[0].Offset
	}

	e.produceAhead()
	e.wantEnd("the log, by its latest offset,", list(latest))
	e.produceAhead()
	e.wantEnd("the log, by its max timestamp,", list(maxTimestamp)+1)
	e.wantEnd("the log, by the last record's timestamp,", list(e.timestampAt(e.produceAhead()))+1)
}

// shareFetch allows no wait. A response may have only the records that the node has read ahead, but it must not be empty.
func (e *earlyTopic) shareFetch() {
	const group = "queue"
	harness.WaitFor(e.t, "a share group", time.Minute, func(ctx context.Context) error {
		return shares.Reset(ctx, e.lead.KafkaAddr(), group, e.name, 0)
	})
	conn := harness.KeptConn{Addr: e.lead.KafkaAddr()}
	defer conn.Close()
	req := &kmsg.ShareFetchRequest{Version: 1, GroupID: new(group), MemberID: new("member"),
		MaxWaitMillis: 0, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 100, BatchSize: 100,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: topicIDAt(e.t, e.lead, e.name), Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}}}

	next := func() (end int64) {
		response, err := conn.RoundTrip(e.t.Context(), req)
		noError(e.t, err)
		resp := response.(*kmsg.ShareFetchResponse)
		noError(e.t, kerr.ErrorForCode(resp.ErrorCode))
		for _, topic := range resp.Topics {
			noError(e.t, kerr.ErrorForCode(topic.Partitions[0].ErrorCode))
			end = endOfBatches(topic.Partitions[0].Records, 0)
		}
		req.ShareSessionEpoch++
		return end
	}

	for range 3 {
		e.produceAhead()
		end := next()
		for end > 0 && end < e.end {
			end = next()
		}
		e.wantEnd("the response to ShareFetch", end)
	}
}

func (e *earlyTopic) deleteRecords() {
	req := &kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: 5000,
		Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: e.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}}}}
	for range 2 {
		e.produceAhead()
		resp, err := harness.RawCall[*kmsg.DeleteRecordsResponse](e.t.Context(), e.lead.KafkaAddr(), req)
		noError(e.t, err)
		noError(e.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
		e.wantEnd("the deletion", resp.Topics[0].Partitions[0].LowWatermark)
	}
}

func (e *earlyTopic) verify() {
	var report struct {
		Partitions []struct {
			Topic string `json:"topic"`
			End   int64  `json:"end"`
		} `json:"partitions"`
	}
	e.produceAhead()
	noError(e.t, json.Unmarshal([]byte(e.lead.Must(e.t, "verify", "-o", "json")), &report))

	var end int64
	for _, p := range report.Partitions {
		if p.Topic == e.name {
			end = p.End
		}
	}
	e.wantEnd("what verify has compared", end)
}

func (e *earlyTopic) backup() {
	const restored = "restored"
	e.produceAhead()
	e.lead.Must(e.t, "backup", "now")
	e.delayed.Store(false)
	e.lead.Must(e.t, "restore", "--topic", e.name, "--as", restored, "--yes")
	e.c.WaitLed(restored, 1)

	dump, err := harness.ReadBroker(e.t.Context(), e.lead.Broker.Addr(), restored, 1)
	noError(e.t, err)
	e.wantEnd("the restored topic", int64(dump.Records()))
}

func (e *earlyTopic) gracefulStop() {
	e.produceAhead()
	for range 2 {
		noError(e.t, e.produce(5*time.Second))
	}
	e.lead.StopProxy(e.t)
	e.wantEnd("the log of the stopped node's broker", e.brokerEnd())

	e.delayed.Store(false)
	e.lead.StartProxy(e.t)
	e.c.WaitHealthy()
}

// suspendedBroker gives up on each Produce long before a leadership can move, so the next leader's broker causes no acknowledgement.
func (e *earlyTopic) suspendedBroker() {
	e.produceAhead()
	e.delayed.Store(false)
	e.c.WaitBrokersHold(e.c.Nodes, e.name, map[int32]int64{0: e.end})
	old, stored, begin := e.lead, e.end, time.Now()
	noError(e.t, old.Broker.Proc.Signal(syscall.SIGSTOP))
	defer func() {
		noError(e.t, old.Broker.Proc.Signal(syscall.SIGCONT))
		e.c.WaitHealthy()
		e.c.WaitBrokersHold(e.c.Nodes, e.name, map[int32]int64{0: e.end})
	}()

	for e.produce(200*time.Millisecond) == nil {
		if e.end > stored+maxAhead {
			e.t.Fatalf("%d batches are acknowledged that the suspended broker does not have", e.end-stored)
		}
	}
	ahead := e.end - stored
	harness.WaitFor(e.t, "another leader", time.Minute, func(ctx context.Context) error {
		leaders, err := harness.PartitionLeaders(ctx, e.c.Others(old.ID)[0], e.name, 1)
		if err != nil || leaders[0] == old.ID {
			return errors.Join(err, fmt.Errorf("node %d still leads", old.ID))
		}
		e.lead = e.c.Node(leaders[0])
		return nil
	})
	e.t.Logf("acknowledgements stopped after %d batches, and node %d led after %s", ahead, e.lead.ID, harness.Ms(time.Since(begin)))

	if end := e.brokerEnd(); end < e.end {
		e.t.Errorf("the new leader's broker ends at %d, but the acknowledged records end at %d", end, e.end)
	}
	noError(e.t, e.produce(5*time.Second))
}

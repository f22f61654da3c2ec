package embedded

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// user writes to a broker's topic "t" as a node does, and reads it as a consumer.
type user struct {
	t       *testing.T
	addr    string
	session *broker.Session
	reader  *broker.Reader
	admin   *broker.Admin
}

func newUser(t *testing.T, addr string) *user {
	t.Helper()
	cfg := broker.Config{BootstrapServer: addr}
	appender := broker.NewAppender(cfg)
	u := &user{t: t, addr: addr, reader: broker.NewReader(cfg), admin: broker.NewAdmin(cfg)}
	t.Cleanup(func() { _, _, _ = appender.Close(), u.reader.Close(), u.admin.Close() })
	var err error
	u.session, err = appender.Session(testContext(t))
	u.must(err)
	return u
}

func openWithTopic(t *testing.T, config map[string]string) (*Broker, *user) {
	t.Helper()
	b, err := Open(Config{Listen: "127.0.0.1:0", Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	u := newUser(t, b.Addr())
	_, err = u.admin.CreateTopic(testContext(t), "t", 2, config)
	u.must(err)
	return b, u
}

func (u *user) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

// send appends, and compares the code and the offset.
func (u *user) send(a broker.Append, code int16, offset int64) {
	u.t.Helper()
	a.Topic = "t"
	answer := make(chan broker.Result, 1)
	u.session.Append(a, func(r broker.Result) { answer <- r })
	if r := <-answer; r.Err != nil || r.Code != code || r.BaseOffset != offset {
		u.t.Fatalf("%+v, want code %d and offset %d", r, code, offset)
	}
}

// record returns a batch with the key "k". It belongs to a transaction if the producer is not -1.
func record(producer int64, epoch int16, sequence int32, value string) broker.Append {
	payload := append(append([]byte{2, 'k', byte(2 * len(value))}, value...), 0)
	b, _ := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: 1000, Payload: payload}}, producer, epoch, sequence)
	if producer >= 0 {
		kafkawire.MarkTransactional(b)
	}
	return broker.Append{Head: [kafkawire.BatchHeaderLen]byte(b), Body: b[kafkawire.BatchHeaderLen:]}
}

func marker(producer int64, epoch int16, coordinator int32, commit bool) broker.Append {
	return broker.Append{Marker: &broker.Marker{Producer: producer, ProducerEpoch: epoch, CoordinatorEpoch: coordinator, Commit: commit}}
}

func (u *user) client(opts ...kgo.Opt) *kgo.Client {
	u.t.Helper()
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(u.addr))...)
	u.must(err)
	u.t.Cleanup(c.Close)
	return c
}

// consumer reads partition 0 with read_committed. Only a wake-up ends the wait of its Fetch in time.
// With two partitions its first Fetch may lack one, and would wait the whole hour.
func (u *user) consumer() *kgo.Client {
	return u.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().AtStart()}}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(time.Hour))
}

func (u *user) wantRead(c *kgo.Client, want ...string) {
	u.t.Helper()
	var got []string
	for len(got) < len(want) {
		fetches := c.PollFetches(testContext(u.t))
		u.must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		u.t.Fatalf("read %q, want %q", got, want)
	}
}

func (u *user) wantStable(want int64) {
	u.t.Helper()
	if got, err := u.reader.StableOffset(testContext(u.t), "t", 0); err != nil || got != want {
		u.t.Fatalf("stable offset %d, want %d: %v", got, want, err)
	}
}

// Open transactions, aborted ones and the epochs of markers outlive a stop and a kill.
func TestTransactionsOutliveTheProcess(t *testing.T) {
	for _, kill := range []bool{false, true} {
		dir := t.TempDir()
		p, addr := startChild(t, dir)
		createTopic(t, addr, "t")
		u := newUser(t, addr)
		u.send(record(1, 0, 0, "aborted"), 0, 0)
		u.send(record(2, 0, 0, "open"), 0, 1)
		u.send(marker(1, 6, 1, false), 0, -1)
		u.send(record(-1, -1, -1, "plain"), 0, 3)
		u.send(record(3, 0, 0, "aborted later"), 0, 4)
		if kill {
			p.Kill()
		} else {
			u.must(p.Stop(testWait))
		}
		_, addr = startChild(t, dir)
		u = newUser(t, addr)
		u.wantStable(1)
		u.send(marker(1, 7, 0, false), 52, -1)
		u.send(marker(1, 5, 2, false), 47, -1)
		u.send(record(1, 0, 1, "late"), 47, -1)
		u.send(record(2, 0, 0, "open"), 0, 1)
		u.send(record(2, 0, 2, "after a gap"), 45, -1)
		u.send(record(1, 8, 1, "not the first"), 45, -1)
		u.send(marker(2, 7, 0, true), 0, -1)
		u.wantStable(4)
		c := u.consumer()
		u.wantRead(c, "open", "plain")
		u.send(record(1, 8, 0, "next"), 0, 6)
		u.send(marker(1, 15, 8, true), 0, -1)
		u.send(marker(3, 7, 0, false), 0, -1)
		u.wantRead(c, "next")
		u.wantStable(9)
	}
}

func TestBatchesComeBackAsTheyWereSent(t *testing.T) {
	_, u := openWithTopic(t, nil)
	sent := record(1, 8, 0, "v")
	u.send(sent, 0, 0)
	u.send(marker(1, 15, 8, true), 0, -1)
	sent.Partition = 1 // each partition has its own epochs
	u.send(sent, 0, 0)
	var got []string
	u.must(u.reader.Batches(testContext(t), "t", 0, 0, 2, func(raw []byte) error {
		b := kafkawire.Batch(raw)
		commit, _ := b.Marker()
		got = append(got, fmt.Sprint(b.ChecksumOK(), b.CRC() == kafkawire.Batch(sent.Head[:]).CRC(), b.ProducerID(), b.ProducerEpoch(), commit))
		return nil
	}))
	if want := []string{"true true 1 8 false", "true false 1 15 true"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// A consumer that an open transaction holds up in one partition still gets the records of another.
func TestFetchWaitsBesideAnOpenTransaction(t *testing.T) {
	_, u := openWithTopic(t, nil)
	u.send(record(1, 0, 0, "open"), 0, 0)
	c := u.client(kgo.MaxVersions(kversion.V3_0_0())) // its Fetch names topics
	for i := range int64(3) {
		req := kmsg.NewPtrFetchRequest()
		req.IsolationLevel, req.MinBytes, req.MaxWaitMillis = readCommitted, 1, int32(time.Hour.Milliseconds())
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{
			{CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, PartitionMaxBytes: 1 << 20},
			{CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, PartitionMaxBytes: 1 << 20, Partition: 1, FetchOffset: i}}}}
		var resp *kmsg.FetchResponse
		fetched := make(chan error, 1)
		go func() {
			var err error
			resp, err = req.RequestWith(testContext(t), c.SeedBrokers()[0])
			fetched <- err
		}()
		select {
		case err := <-fetched:
			t.Fatalf("the Fetch does not wait: %+v, %v", resp, err)
		case <-time.After(2 * fetchAgain):
		}
		other := record(-1, -1, -1, "other")
		other.Partition = 1
		u.send(other, 0, i)
		u.must(<-fetched)
		if got := resp.Topics[0].Partitions; len(got[0].RecordBatches) > 0 || len(got[1].RecordBatches) == 0 {
			t.Fatalf("the partitions have %+v", got)
		}
	}
}

func TestDeletionsWithTransactions(t *testing.T) {
	_, u := openWithTopic(t, nil)
	for i := range int32(3) {
		u.send(record(1, 0, i, "aborted"), 0, int64(i))
	}
	byTime := &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: readCommitted, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "t",
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: 1}}}}}
	if resp, err := byTime.RequestWith(testContext(t), u.client()); err != nil || resp.Topics[0].Partitions[0].Offset != -1 {
		t.Errorf("a search by timestamp finds an open transaction: %+v, %v", resp, err)
	}
	_, err := u.admin.DeleteRecords(testContext(t), "t", 0, 2)
	u.must(err)
	u.wantStable(2)
	u.send(marker(1, 7, 0, false), 0, -1)
	u.send(record(-1, -1, -1, "plain"), 0, 4)
	c := u.consumer()
	u.wantRead(c, "plain")
	c.Close()

	u.send(record(2, 8, 0, "open"), 0, 5)
	u.must(u.admin.DeleteTopic(testContext(t), "t"))
	u.send(marker(2, 15, 8, true), 3, -1)
	createTopic(t, u.addr, "t")
	u.send(record(2, 0, 0, "anew"), 0, 0)
	u.send(marker(2, 7, 0, true), 0, -1)
	u.wantStable(2)
}

// An aborted record must not replace a committed one, whenever the topic became compacted.
func TestTransactionsStopCompaction(t *testing.T) {
	compacted := map[string]string{"cleanup.policy": "compact", "retention.ms": "-1"}
	for _, first := range []map[string]string{compacted, nil} {
		b, u := openWithTopic(t, first)
		u.send(record(-1, -1, -1, "kept"), 0, 0)
		u.send(record(1, 0, 0, "aborted"), 0, 1)
		u.send(marker(1, 7, 0, false), 0, -1)
		u.send(record(-1, -1, -1, "last"), 0, 3)
		changed, err := u.admin.EnsureTopicConfig(testContext(t), "t", compacted)
		if err != nil || changed != (first == nil) {
			t.Errorf("changed %t, %v", changed, err)
		}
		b.Cluster.Compact()
		u.wantRead(u.consumer(), "kept", "last")
	}
}

// Clients of the broker itself use kfake's coordinator, and a marker ends their transactions too.
func TestTransactionsOfKfake(t *testing.T) {
	_, u := openWithTopic(t, nil)
	producer := u.client(kgo.TransactionalID("direct"), kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	left := &kgo.Record{Value: []byte("left open")}
	u.must(producer.BeginTransaction())
	u.must(producer.ProduceSync(testContext(t), kgo.StringRecord("committed")).FirstErr())
	u.must(producer.EndTransaction(testContext(t), kgo.TryCommit))
	u.must(producer.BeginTransaction())
	u.must(producer.ProduceSync(testContext(t), left).FirstErr())
	u.wantStable(2)
	u.send(marker(left.ProducerID, left.ProducerEpoch, 0, false), 0, -1)
	u.send(record(1, 0, 0, "a node's"), 0, 4)
	u.send(marker(1, 7, 0, true), 0, -1)
	u.wantRead(u.consumer(), "committed", "a node's")
}

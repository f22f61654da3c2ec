package apply

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/testaddr"
	"lockstep/internal/testkit/testdir"
	"lockstep/kafkawire"
)

// testWait is how long a test waits for something that must happen.
const testWait = 15 * time.Second

// testBroker is a kfake broker that can be stopped, wiped and set back.
type testBroker struct {
	t       *testing.T
	dir     string
	addr    string         // no other test can take it while the broker is stopped
	cluster *kfake.Cluster // nil while it is stopped
}

func newTestBroker(t *testing.T) *testBroker {
	b := &testBroker{t: t, dir: testdir.InMemory(t), addr: testaddr.New().Free(t)}
	b.start()
	t.Cleanup(b.stop)
	return b
}

// start starts the broker, on the address it had before.
func (b *testBroker) start() {
	b.t.Helper()
	listen := func(network, _ string) (net.Listener, error) { return net.Listen(network, b.addr) }
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ListenFn(listen), kfake.DataDir(b.dir), kfake.MaxVersions(kversion.V4_0_0()))
	if err != nil {
		b.t.Fatal(err)
	}
	b.cluster = c
}

// stop stops it cleanly: kfake forgets the producers' sequences otherwise.
func (b *testBroker) stop() {
	if b.cluster != nil {
		b.cluster.Close()
		b.cluster = nil
	}
}

// saved stops the broker, copies its files, and starts it again. The function
// returned sets a stopped broker's files back to the copy: a log that has lost
// its end.
func (b *testBroker) saved() (restore func()) {
	b.t.Helper()
	b.stop()
	old := testdir.InMemory(b.t)
	if err := os.CopyFS(old, os.DirFS(b.dir)); err != nil {
		b.t.Fatal(err)
	}
	b.start()
	return func() {
		b.wipe()
		if err := os.CopyFS(b.dir, os.DirFS(old)); err != nil {
			b.t.Fatal(err)
		}
	}
}

// wipe removes a stopped broker's files.
func (b *testBroker) wipe() {
	if err := os.RemoveAll(b.dir); err != nil {
		b.t.Fatal(err)
	}
	if err := os.MkdirAll(b.dir, 0o700); err != nil {
		b.t.Fatal(err)
	}
}

// outcome is what happens to one append.
type outcome int

const (
	pass       outcome = iota
	lostBefore         // the connection is lost; the broker never saw it
	lostAfter          // the broker executes it, then the connection is lost without a response
	zombie             // the connection is lost; the broker executes it after the next read of the log end
	liar               // executed, and the response names the wrong offset
	silent             // executed, and the response names no offset
	failed             // not executed, and the response names no offset and no error: what a weak broker does
	invalid            // not executed: the broker says INVALID_RECORD
	held               // executed, and responds when the test says so
	late               // executes and responds when the test says so
)

// local is the broker as the applier sees it: internal/broker as it is, with
// faults between it and the applier.
type local struct {
	*broker.Admin
	*broker.Reader
	appender *broker.Appender
	health   *broker.Health
	queued   atomic.Int64 // appends that the session has

	mu       sync.Mutex
	decide   func(a broker.Append) outcome // nil passes all
	logEnd   func(topic string, partition int32)
	blind    int // calls of Topic that find nothing
	current  *faultySession
	zombies  []broker.Append
	release  chan struct{} // held appends get their responses when it is closed
	executed sync.WaitGroup
}

func newLocal(t *testing.T, addr string) *local {
	cfg := broker.Config{BootstrapServer: addr, ProbeInterval: 20 * time.Millisecond, ProbeTimeout: 5 * time.Second, Linger: time.Hour}
	b := &local{Admin: broker.NewAdmin(cfg), Reader: broker.NewReader(cfg), appender: broker.NewAppender(cfg),
		health: broker.NewHealth(cfg, nil), release: make(chan struct{})}
	if err := b.health.Open(context.Background()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = b.health.Close()
		_ = b.appender.Close()
		_ = b.Admin.Close()
		_ = b.Reader.Close()
	})
	return b
}

func (b *local) WaitUp(ctx context.Context) error { return b.health.WaitUp(ctx) }

// LogEnd executes zombies after it read the log end, before the applier sees the result.
func (b *local) LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error) {
	start, end, err = b.Reader.LogEnd(ctx, topic, partition)
	b.mu.Lock()
	hook := b.logEnd
	var due, rest []broker.Append
	for _, z := range b.zombies {
		if z.Topic == topic && z.Partition == partition {
			due = append(due, z)
		} else {
			rest = append(rest, z)
		}
	}
	b.zombies = rest
	b.mu.Unlock()
	for _, z := range due {
		if s, err := b.appender.Session(ctx); err == nil {
			done := make(chan struct{})
			s.Append(z, func(broker.Result) { close(done) })
			<-done
		}
	}
	if hook != nil {
		hook(topic, partition)
	}
	return start, end, err
}

// Topic finds no topic for a while, like a broker that has just started.
func (b *local) Topic(ctx context.Context, name string) (broker.TopicInfo, error) {
	b.mu.Lock()
	blind := b.blind > 0
	b.blind--
	b.mu.Unlock()
	if blind {
		return broker.TopicInfo{}, broker.ErrNoTopic
	}
	return b.Admin.Topic(ctx, name)
}

func (b *local) Session(ctx context.Context) (Session, error) {
	inner, err := b.appender.Session(ctx)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.current; s != nil && !s.isLost() && s.inner == inner {
		return s, nil
	}
	b.current = &faultySession{b: b, inner: inner, done: make(chan struct{})}
	b.executed.Add(1)
	go b.current.watch(&b.executed)
	return b.current, nil
}

func (b *local) setOutcome(f func(broker.Append) outcome) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.decide = f
}

// once gives the n-th append from now on an outcome; all others pass. The channel is closed when
// that append came.
func (b *local) once(n int, f outcome) <-chan struct{} {
	met := make(chan struct{})
	b.setOutcome(func(broker.Append) outcome {
		n--
		if n == 0 {
			close(met)
			return f
		}
		return pass
	})
	return met
}

func (b *local) outcomeOf(a broker.Append) outcome {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.decide == nil {
		return pass
	}
	return b.decide(a)
}

// makeBatch builds a batch of count records, as a producer without an id sends
// it. Each fill and size makes another batch.
func makeBatch(count int32, size int, fill byte) kafkawire.Batch {
	return makeBatchAt(count, size, fill, time.Now().UnixMilli())
}

func makeBatchAt(count int32, size int, fill byte, at int64) kafkawire.Batch {
	var records []byte
	value := make([]byte, size)
	for i := range value {
		value[i] = fill
	}
	for i := range count {
		body := []byte{0, 0} // attributes, timestamp delta
		body = binary.AppendVarint(body, int64(i))
		body = binary.AppendVarint(body, 1)
		body = append(body, fill)
		body = binary.AppendVarint(body, int64(len(value)))
		body = append(body, value...)
		body = binary.AppendVarint(body, 0)
		records = append(binary.AppendVarint(records, int64(len(body))), body...)
	}
	b := kmsg.NewRecordBatch()
	b.Length = int32(kafkawire.BatchHeaderLen - 12 + len(records))
	b.PartitionLeaderEpoch = -1
	b.Magic = 2
	b.LastOffsetDelta = count - 1
	b.FirstTimestamp, b.MaxTimestamp = at, at
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = -1, -1, -1
	b.NumRecords = count
	b.Records = records
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

// rawAppend writes to the broker directly.
func (b *local) rawAppend(t *testing.T, topic string, partition int32, batch []byte) broker.Result {
	t.Helper()
	// After a restart of the broker the session may not know yet that its connection is gone.
	for try := 1; ; try++ {
		s, err := b.appender.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		ch := make(chan broker.Result, 1)
		s.Append(broker.Append{Topic: topic, Partition: partition, Head: [kafkawire.BatchHeaderLen]byte(batch), Body: batch[kafkawire.BatchHeaderLen:]}, func(r broker.Result) { ch <- r })
		if r := <-ch; r.Err == nil {
			return r
		} else if try == 3 {
			t.Fatal(r.Err)
		}
	}
}

// brokerLog reads a whole partition from the broker.
func (b *local) brokerLog(t *testing.T, topic string, partition int32) []kafkawire.Batch {
	t.Helper()
	start, end, err := b.Reader.LogEnd(t.Context(), topic, partition)
	if err != nil {
		t.Fatal(err)
	}
	var log []kafkawire.Batch
	err = b.Batches(t.Context(), topic, partition, start, end, func(raw []byte) error {
		batch, _, err := kafkawire.ParseBatch(append([]byte(nil), raw...))
		log = append(log, batch)
		return err
	})
	if err != nil && !errors.Is(err, broker.ErrNoBatch) {
		t.Fatal(err)
	}
	return log
}

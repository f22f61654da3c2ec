package restore

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/store"
	"lockstep/internal/broker"
	"lockstep/internal/segment/staging"
	"lockstep/internal/testkit/brokertest"
	"lockstep/internal/testkit/stagingtest"
	"lockstep/kafkawire"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// loadingBroker is an embedded broker with one topic. When it creates the topic, it loads the segment files that it finds.
type loadingBroker struct {
	*broker.Admin
	*broker.Reader
	cfg    broker.Config
	disk   *stagingtest.Broker
	loaded []stagingtest.Log // nil if it found none

	// after is called with "create" or "delete", and that request returns its error.
	after func(request string) error
}

func (b *loadingBroker) NewAppender() *broker.Appender { return broker.NewAppender(b.cfg) }

func (b *loadingBroker) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	info, err := b.Admin.CreateTopic(ctx, name, partitions, config)
	if err != nil {
		return info, err
	}

	if logs := b.disk.OpenLogs(info); logs[0].End > 0 {
		b.loaded = logs
	}
	return info, b.after("create")
}

func (b *loadingBroker) DeleteTopic(ctx context.Context, name string) error {
	if err := b.Admin.DeleteTopic(ctx, name); err != nil {
		return err
	}

	b.disk.DeleteLogs(name)
	b.loaded = nil
	return b.after("delete")
}

func (b *loadingBroker) LogEnds(ctx context.Context, topic string, partitions int32) (starts, ends map[int32]int64, err error) {
	starts, ends, err = b.Reader.LogEnds(ctx, topic, partitions)
	for n, l := range b.loaded {
		starts[int32(n)], ends[int32(n)] = l.Start, l.End
	}
	return starts, ends, err
}

func (b *loadingBroker) LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error) {
	if b.loaded == nil {
		return b.Reader.LastBatch(ctx, topic, partition, end)
	}

	batches := b.loaded[partition].Batches
	return batches[len(batches)-1], nil
}

// emptyCatalog is the Adopter of a cluster without topics.
type emptyCatalog struct {
	Adopter
	broker *loadingBroker
}

func (emptyCatalog) NameTaken(string) bool { return false }
func (emptyCatalog) Restoring([]string)    {}

func (c emptyCatalog) Unadopted(ctx context.Context, name string) (bool, error) {
	_, err := c.broker.Topic(ctx, name)
	return err == nil, nil
}

// testNode is a node that restores one topic.
type testNode struct {
	*attempt
	t       *testing.T
	broker  *loadingBroker
	dataDir string

	batches     int          // written so far, as segment files or with Produce
	beforeBatch func() error // its error ends the attempt
}

// backedUp describes each partition of a topic in the backup.
type backedUp struct {
	policy     string
	partitions int32
	start, end int64
	batches    []int64 // their first offsets; each has two records
}

func newTestNode(t *testing.T, log backedUp) *testNode {
	_, addr := brokertest.NewEmbedded(t)
	cfg := broker.Config{BootstrapServer: addr, RequestTimeout: time.Minute, Logger: hclog.NewNullLogger()}
	b := &loadingBroker{Admin: broker.NewAdmin(cfg), Reader: broker.NewReader(cfg), cfg: cfg, disk: stagingtest.NewBroker(t, 1),
		after: func(string) error { return nil }}
	b.disk.Create, b.disk.Delete = b.CreateTopic, b.DeleteTopic

	s := &testNode{t: t, broker: b, dataDir: t.TempDir(), beforeBatch: func() error { return nil }}
	s.attempt = &attempt{Restorer: must(New(Config{DataDir: s.dataDir, Archive: &archive.Archive{Store: store.NewDirectory(t.TempDir())},
		Target: func() Target { return Target{} }, Adopter: emptyCatalog{broker: b}, Broker: b, Logger: cfg.Logger,
		ReserveSpace: func(context.Context, int64, func(string)) error {
			s.batches++
			return s.beforeBatch()
		}}))}
	t.Cleanup(func() {
		s.cfg.Segments.Close()
		b.Admin.Close()
		b.Reader.Close()
	})

	s.backUp(log)
	s.restart(true)
	return s
}

func (s *testNode) backUp(log backedUp) {
	topic := Topic{ID: 1, Name: "t", Partitions: log.partitions, Config: map[string]string{"cleanup.policy": log.policy}}
	s.state = &format.State{Topics: map[uint64]format.Topic{1: {Name: "t", Partitions: log.partitions}}, Partitions: map[format.TP]format.Partition{}}
	for n := range log.partitions {
		s.state.Partitions[topic.tp(n)] = format.Partition{Start: log.start, End: log.end, StoredEnd: log.end, Run: 1, FullyStored: true}
	}

	w := must(format.NewWriter(nil))
	for _, base := range log.batches {
		for n := range log.partitions {
			w.Add(topic.tp(n), 1, tombstones(s.t, base, 1, "ab"), 1)
		}
	}

	name := format.Name{Generation: &format.Generation{ClusterFolder: "c-0000000000000001", Number: 1, BeganMs: 1}}.Next(time.Now(), true)
	object := must(w.Finish(name, &format.Header{Changes: s.state.ChangesSince(new(format.State))}, nil))
	if err := s.cfg.Archive.Store.Put(s.t.Context(), name.String(), object); err != nil {
		s.t.Fatal(err)
	}

	topic.setFillerEstimates(s.state)
	s.sources = []archive.Source{archive.SourceOf([]archive.Point{{Name: name, Size: int64(len(object))}}, s.state)}
	s.plan = &Plan{ID: "1", Topics: []Topic{topic}}
}

// restart forgets what is only in the node's memory.
func (s *testNode) restart(writeSegments bool) {
	s.cfg.Segments.Close()
	s.cfg.Segments = must(staging.Open(s.t.Context(), staging.Config{Enabled: writeSegments, DataDir: s.dataDir, Broker: s.broker.disk}))
	s.startedOver = make(map[string]bool)
}

func (s *testNode) restore() error { return s.write(s.t.Context(), s.plan.Topics) }

// expect restores, and compares each partition on the broker. Offsets count from the backup's log start, and fillers are in brackets.
func (s *testNode) expect(want string) {
	s.t.Helper()
	if err := s.restore(); err != nil {
		s.t.Fatal(err)
	}

	topic := s.plan.Topics[0]
	for n := range topic.Partitions {
		if got := s.describe(n, s.state.Partitions[topic.tp(n)]); got != want {
			s.t.Fatalf("partition %d is %q, want %q", n, got, want)
		}
	}
}

func (s *testNode) describe(n int32, part format.Partition) string {
	var words []string
	add := func(raw []byte) error {
		it, form := partlog.Of(kafkawire.Batch(raw)), "%d+%d"
		if it.Kind == partlog.Filler {
			form = "[%d+%d]"
		}
		words = append(words, fmt.Sprintf(form, it.Base-part.Start, it.Count))
		return nil
	}

	if s.broker.loaded == nil {
		if err := s.broker.Batches(s.t.Context(), "t", n, 0, part.End, add); err != nil {
			s.t.Fatal(err)
		}
		return "produced: " + strings.Join(words, " ")
	}

	log := s.broker.loaded[n]
	for _, b := range log.Batches {
		_ = add(b)
	}
	return fmt.Sprintf("loaded from %d: %s", log.Start-part.Start, strings.Join(words, " "))
}

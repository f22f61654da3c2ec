//go:build e2e

package waysout

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// patience limits each wait for an application.
const patience = time.Minute

// The topics, which the applications know by these names.
const (
	events   = "events"
	orders   = "orders"
	invoices = "invoices"
	history  = "schema-history"
)

// partitionCounts has every topic of a run.
var partitionCounts = map[string]int32{
	events: busyPartitions + 1, orders: workers, invoices: outputs,
	"streams-in": 1, "streams-counts-changelog": 1, "goka-in": 1, "goka-table": 1, history: 1,
}

// timeline has the moments by which a run judges what the applications were told.
type timeline struct {
	began    time.Time
	safeAt   time.Time // whatever was acknowledged earlier must survive
	behindAt time.Time // the first machine has nothing that began later
	lostAt   time.Time // whatever is acknowledged later must survive
}

// run is one way with all applications.
type run struct {
	way
	times   timeline
	t       *testing.T
	cluster *harness.Cluster // nil for the plain broker
	broker  *harness.Broker  // the one that survives
	addr    string           // of the first machine, for clients
	launch  *launcher

	producers []*application
	consumers []*application // before and after the disaster
	offsets   []int64        // that the consumer has stored, by partition
	workers   [][]*application

	said string // by the commands of the way out
	// keptEnds are the log end offsets of the events when the broker lost its cluster, or nil. Only the cluster knew which producer
	// has sent each record below them.
	keptEnds []int64
}

func newRun(t *testing.T, w way, p programs) *run {
	r := &run{way: w, t: t, times: timeline{began: time.Now()}}
	dir := harness.RunDir(t)
	r.broker = harness.MakeBroker(t, filepath.Join(dir, "kafka1"), 11)
	if w.noZstd {
		r.broker.ExtraFlags = []string{"-DZstdNativePath=" + filepath.Join(dir, "missing.so")}
	}

	if w.machines == 0 {
		harness.StartBrokers(t, r.broker)
		r.addr = r.broker.Addr()
		r.launch = newLauncher(t, p, dir, []string{r.addr})
	} else {
		r.startCluster(dir)
		r.launch = newLauncher(t, p, dir, r.cluster.Bootstrap())
	}
	r.createTopics()
	r.step("the topics exist")
	return r
}

// startCluster puts Kafka on the first machine, and embedded brokers on those that will be lost.
func (r *run) startCluster(dir string) {
	var settings []string
	if r.backup {
		// The test asks for its restore point, and no running producer creates a lost topic again.
		check(r.t, os.Mkdir(r.store(), 0o700))
		settings = []string{"backup.to=" + r.store(), "backup.key_file=none", "backup.interval=1h", "topics.auto_create_topics_enable=false"}
	}
	r.cluster = harness.NewClusterWith(r.t, harness.ClusterOpts{Dir: dir, Begin: r.machines, Embedded: true,
		Prepare: func(_ *testing.T, n *harness.Node) {
			n.Settings = settings
			if n.ID == 1 {
				n.Broker = r.broker
			}
		}})
	r.addr = r.node().KafkaAddr()

	if r.noZstd {
		harness.WaitFor(r.t, "the broker's refusal of zstd", patience, func(ctx context.Context) error {
			status, err := r.node().CLI(ctx, "status", "--verbose")
			if err == nil && !strings.Contains(status, "zstd") {
				return fmt.Errorf("status says:\n%s", status)
			}
			return err
		})
	}
}

// store returns the directory of the backup, beside that of the first machine's broker.
func (r *run) store() string { return filepath.Join(filepath.Dir(r.broker.Dir), "store") }

func (r *run) node() *harness.Node { return r.cluster.Node(1) }

// createTopics leaves the changelog and goka's table to their applications.
func (r *run) createTopics() {
	req := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 30_000}
	for _, name := range []string{events, orders, invoices, "streams-in", "goka-in"} {
		req.Topics = append(req.Topics, harness.NewTopic(name, partitionCounts[name]))
	}
	req.Topics = append(req.Topics, harness.NewTopic(history, 1, "retention.ms", "-1"))
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](r.t.Context(), r.addr, req)
	check(r.t, err)
	for _, topic := range resp.Topics {
		check(r.t, kerr.ErrorForCode(topic.ErrorCode))
		r.logEnds(topic.Topic)
	}
}

func (r *run) step(what string) {
	r.t.Helper()
	r.t.Logf("%3.0f s: %s", time.Since(r.times.began).Seconds(), what)
}

// patiently returns a context for one wait.
func (r *run) patiently() context.Context {
	ctx, cancel := context.WithTimeout(r.t.Context(), patience)
	r.t.Cleanup(cancel)
	return ctx
}

// expect lets the run go on after a failure, so that it shows all that is wrong with a way.
func (r *run) expect(err error) bool {
	r.t.Helper()
	if err != nil {
		r.t.Error(err)
	}
	return err == nil
}

func (r *run) newClient(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(harness.ClientOpts(strings.Split(r.launch.servers, ",")), opts...)...)
	check(r.t, err)
	return cl
}

// write appends values to a partition, all with the same key.
func (r *run) write(topic string, partition int32, values ...string) {
	r.t.Helper()
	cl := r.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: topic, Partition: partition, Key: []byte("key"), Value: []byte(value)})
	}
	if err := cl.ProduceSync(r.patiently(), records...).FirstErr(); err != nil {
		r.t.Fatalf("write to %s/%d: %v", topic, partition, err)
	}
}

// logEnds returns a topic's log end offsets, as its leaders tell them.
func (r *run) logEnds(topic string) map[int32]int64 {
	r.t.Helper()
	ends := make(map[int32]int64)
	harness.WaitFor(r.t, "the log end offsets of "+topic, patience, func(ctx context.Context) error {
		md, err := harness.Metadata(ctx, r.addr, topic)
		if err != nil {
			return err
		}
		if n := len(md.Topics[0].Partitions); n != int(partitionCounts[topic]) {
			return fmt.Errorf("it has %d partitions", n)
		}
		addrs := make(map[int32]string)
		for _, b := range md.Brokers {
			addrs[b.NodeID] = harness.Loopback(int(b.Port))
		}
		for _, p := range md.Topics[0].Partitions {
			if addrs[p.Leader] == "" {
				return fmt.Errorf("partition %d has no leader", p.Partition)
			}
			if ends[p.Partition], err = harness.EndOffset(ctx, addrs[p.Leader], topic, p.Partition); err != nil {
				return err
			}
		}
		return nil
	})
	return ends
}

// startApplications builds the tables, and leaves the other applications running.
func (r *run) startApplications() {
	// This producer gets the cluster's first producer id, which a new cluster must not give out again.
	r.startProducer("running")
	check(r.t, r.producers[0].awaitEvents(r.patiently(), "acknowledged", 1))
	r.startProducer("running-too")
	r.write(events, quietPartition, "quiet-old")
	r.offsets = make([]int64, partitionCounts[events])
	r.startConsumer()
	r.writeOrders()

	if !r.runTables("first", "a", 0, 5) {
		r.t.FailNow()
	}
	r.startWorkers(ordersOfAWorker)
	r.awaitCommits(10)
}

// continueApplications starts again what the disaster has stopped, and ends all applications.
func (r *run) continueApplications() {
	if len(r.producers) == 2 {
		r.startProducer("new")
	}
	r.startWorkers(ordersAfterwards)
	// The first start reads logs that have no new record yet. The second takes up the local state from before the disaster.
	if r.runTables("second", "b", 5, 1) {
		r.runTables("third", "a", 6, 0)
	}
	r.finishWorkers()
	r.finishEvents()
}

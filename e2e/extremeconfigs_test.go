//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/internal/broker"
)

const (
	maxInt32 = "2147483647"
	maxInt64 = "9223372036854775807"

	segmentBytesOfKafka3 = "14" // Kafka 4 refuses it
)

// extremeValues has, for each topic config that reaches a broker, first the lowest value that a node accepts on any broker. Values
// at which Kafka's behaviour changes and the highest value follow.
var extremeValues = map[string][]string{
	"cleanup.policy":            {"compact", "", "delete", "compact,delete"},
	"delete.retention.ms":       {"0", "9223370000000000000", maxInt64}, // the sum with the time almost overflows, or does
	"file.delete.delay.ms":      {"0", maxInt64},
	"flush.messages":            {"1", maxInt64},
	"flush.ms":                  {"0", maxInt64},
	"index.interval.bytes":      {"0", maxInt32},
	"max.compaction.lag.ms":     {"1", maxInt64},
	"min.cleanable.dirty.ratio": {"0", "1"},
	"min.compaction.lag.ms":     {"0", maxInt64},
	"retention.bytes":           {"-9223372036854775808", "0", maxInt64},
	"retention.ms":              {"-1", "0", maxInt64},
	"segment.bytes":             {"1048576", segmentBytesOfKafka3, maxInt32},
	"segment.index.bytes":       {"4", "8", "12", "24", maxInt32}, // an index entry has 8 or 12 bytes
	"segment.ms":                {"1", maxInt64},
}

// rollAfter is how far apart the timestamps of two batches must be for the second to begin a new segment.
const rollAfter = time.Second

// quickCleaner are the broker settings with which compaction and deletion happen within the test.
var quickCleaner = []string{"log.cleaner.backoff.ms=200", "log.retention.check.interval.ms=500", "log.initial.task.delay.ms=500"}

// TestExtremeTopicConfigs checks that no value of a topic config makes a broker refuse a batch, stop compacting, lose its log
// directory or fail to start. A batch that is acknowledged but refused stays in the Raft log, and in the end stops other topics.
func TestExtremeTopicConfigs(t *testing.T) {
	if tried := slices.Sorted(maps.Keys(extremeValues)); !slices.Equal(tried, broker.PassedOnNames()) {
		t.Fatalf("extremeValues has %v, but brokers get %v: add the extremes of each config", tried, broker.PassedOnNames())
	}
	t.Run("oldest", func(t *testing.T) {
		tryExtremeConfigs(t, extremeTopics(), harness.ClusterOpts{Begin: 1, Other: oldestKafkaCommand(t)})
	})
	t.Run("newest", func(t *testing.T) {
		topics := slices.DeleteFunc(extremeTopics(), func(e *extremeTopic) bool { return e.extremes["segment.bytes"] == segmentBytesOfKafka3 })
		tryExtremeConfigs(t, topics, harness.ClusterOpts{Begin: 1, Prepare: func(t *testing.T, n *harness.Node) {
			n.Broker.Dist = harness.KafkaRelease(t, harness.NewestKafka)
			n.Broker.Settings = quickCleaner
		}})
	})
}

// oldestKafkaCommand starts ZooKeeper, and returns the command of a broker that uses it.
func oldestKafkaCommand(t *testing.T) string {
	dist := harness.KafkaWithZooKeeper(t, harness.OldestKafka)
	dir := t.TempDir()
	write := func(name string, lines ...string) string {
		path := filepath.Join(dir, name)
		noError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o644))
		return path
	}
	java := func(logFile string) string {
		return fmt.Sprintf("'%s' '-Dlog4j.configuration=file:%s' '%s'", dist.Java, dist.Conf, strings.Join(dist.JVMFlags(384, logFile), "' '"))
	}

	port := harness.FreePort(t)
	config := write("zoo.cfg", "dataDir="+dir, fmt.Sprint("clientPort=", port), "clientPortAddress=127.0.0.1", "admin.enableServer=false")
	command := fmt.Sprintf("exec %s org.apache.zookeeper.server.ZooKeeperServerMain '%s'", java(filepath.Join(dir, "zookeeper.log")), config)
	zooKeeper, err := harness.StartProcess("zookeeper", harness.CommandTo(t.Output(), "sh", "-c", command))
	noError(t, err)
	t.Cleanup(func() { noError(t, zooKeeper.Kill9()) })

	settings := append([]string{"broker.id=1", "zookeeper.connect=" + harness.Loopback(port), "auto.create.topics.enable=false",
		"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=4", "controlled.shutdown.enable=false",
		"log.cleaner.dedupe.buffer.size=8388608"}, quickCleaner...)
	return fmt.Sprintf("%s kafka.Kafka '%s' --override listeners=PLAINTEXT://{addr} --override 'log.dirs={data}'",
		java("{data}.log"), write("server.properties", settings...))
}

// extremeTopic is a compacted topic that rolls its segments soon, unless its extreme configs say otherwise.
type extremeTopic struct {
	name     string
	extremes map[string]string
	altered  bool // it gets the extremes when it already has records
	end      int64
	lastMs   int64
}

func (e *extremeTopic) String() string { return fmt.Sprint(e.name, " with ", e.extremes) }

func (e *extremeTopic) usualConfig() map[string]string {
	config := map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}
	if e.extremes["retention.ms"] != "" || e.extremes["retention.bytes"] != "" {
		config["cleanup.policy"] = "compact,delete"
	}
	if e.extremes["segment.ms"] == maxInt64 {
		config["max.compaction.lag.ms"] = fmt.Sprint(rollAfter.Milliseconds()) // this also rolls segments
	} else {
		config["segment.ms"] = fmt.Sprint(rollAfter.Milliseconds())
	}
	return config
}

// deletesAll reports whether retention may remove each record before the test looks for it.
func (e *extremeTopic) deletesAll() bool {
	return e.extremes["retention.ms"] == "0" || e.extremes["retention.bytes"] == "0"
}

func (e *extremeTopic) isCompacted() bool {
	if policy, set := e.extremes["cleanup.policy"]; set && !strings.Contains(policy, "compact") {
		return false
	}
	return e.extremes["min.compaction.lag.ms"] != maxInt64 && e.extremes["min.cleanable.dirty.ratio"] != "1"
}

// extremeTopics returns two topics for each extreme value, and two with all of the lowest values.
func extremeTopics() (topics []*extremeTopic) {
	lowest := make(map[string]string)
	all := []map[string]string{lowest}
	for _, name := range slices.Sorted(maps.Keys(extremeValues)) {
		lowest[name] = extremeValues[name][0]
		for _, value := range extremeValues[name] {
			all = append(all, map[string]string{name: value})
		}
	}
	begin := time.Now().Add(-time.Hour).UnixMilli()
	for i, extremes := range all {
		topics = append(topics, &extremeTopic{name: fmt.Sprint("created-", i), extremes: extremes, lastMs: begin})
		topics = append(topics, &extremeTopic{name: fmt.Sprint("altered-", i), extremes: extremes, lastMs: begin, altered: true})
	}
	return topics
}

// extremeSite is one node with its broker. A cluster of one waits for its broker, so a producer learns of every refusal.
type extremeSite struct {
	*harness.Cluster
	node   *harness.Node
	topics []*extremeTopic
}

func tryExtremeConfigs(t *testing.T, topics []*extremeTopic, opts harness.ClusterOpts) {
	c := harness.NewClusterWith(t, opts)
	s := &extremeSite{Cluster: c, node: c.Node(1), topics: topics}
	s.createTopics()
	s.produceToAll(0) // the active segments get index entries
	s.alterTopics()
	s.restartBroker()

	s.produceToAll(2 * rollAfter)
	s.wantNewSegments()
	s.awaitCompaction()

	s.restartBroker("recovery-point-offset-checkpoint", ".kafka_cleanshutdown") // it recovers every segment, as after a crash
	s.produceToAll(2 * rollAfter)
	s.wantLastRecords()
	s.wantNoErrorInBrokersLog()
	c.WaitHealthy()
}

func (s *extremeSite) createTopics() {
	for _, e := range s.topics {
		config := e.usualConfig()
		if !e.altered {
			maps.Copy(config, e.extremes)
		}
		var settings []string
		for name, value := range config {
			settings = append(settings, name, value)
		}
		createWith(s.T.Context(), s.T, s.node.KafkaAddr(), e.name, settings...)
	}
	s.awaitLeaders()
}

// alterTopics returns when the broker has the same configs for each altered topic as for the one that was created with them.
func (s *extremeSite) alterTopics() {
	for _, e := range s.topics {
		if e.altered {
			alterTopic(s.T, s.T.Context(), s.node, e.name, 0, e.extremes)
		}
	}

	admin := broker.NewAdmin(broker.Config{BootstrapServer: s.node.Broker.Addr()})
	defer func() { noError(s.T, admin.Close()) }()
	for pair := range slices.Chunk(s.keepingTopics(), 2) {
		want, err := admin.OwnTopicConfig(s.T.Context(), pair[0].name)
		noError(s.T, err)
		harness.WaitFor(s.T, "the configs of "+pair[1].String(), time.Minute, func(ctx context.Context) error {
			got, err := admin.OwnTopicConfig(ctx, pair[1].name)
			if err == nil && !maps.Equal(got, want) {
				return fmt.Errorf("the broker has %v, want %v", got, want)
			}
			return err
		})
	}
}

func (s *extremeSite) awaitLeaders() {
	s.WaitHealthy()
	for _, e := range s.topics {
		s.WaitLed(e.name, 1)
	}
}

// restartBroker stops the broker, removes files from its log directory, and starts it.
func (s *extremeSite) restartBroker(remove ...string) {
	s.node.Broker.Stop(s.T)
	for _, name := range remove {
		noError(s.T, os.Remove(filepath.Join(s.node.Broker.DataDir(), name)))
	}
	s.node.Broker.Restart(s.T)
	s.awaitLeaders()
}

// produceToAll gives each topic four batches whose timestamps are this far apart.
func (s *extremeSite) produceToAll(apart time.Duration) {
	for _, e := range s.topics {
		for range 4 {
			e.lastMs += apart.Milliseconds()
			base, code, message, err := harness.RawProduceBytes(s.T.Context(), s.node.KafkaAddr(), e.name, 0, valueAndTombstone(e.lastMs), 20*time.Second)
			if err := errors.Join(err, kerr.ErrorForCode(code)); err != nil || base != e.end {
				s.T.Fatalf("%s: the batch for offset %d gets offset %d: %v %s", e, e.end, base, err, message)
			}
			e.end += 2
		}
	}
}

// valueAndTombstone returns a batch that is large enough for an index entry, and that compaction must rewrite.
func valueAndTombstone(ms int64) []byte {
	records := []kmsg.Record{{Key: []byte("kept"), Value: make([]byte, 5000)}, {Key: []byte("deleted"), OffsetDelta: 1}}
	return harness.FixedBatch("", "").Fixed(func(b *kmsg.RecordBatch) {
		b.FirstTimestamp = ms
		b.MaxTimestamp = ms
		b.Records = nil
		for _, r := range records {
			r.Length = int32(len(r.AppendTo(nil)) - 1)
			b.Records = r.AppendTo(b.Records)
		}
	})
}

func (s *extremeSite) keepingTopics() []*extremeTopic {
	return slices.DeleteFunc(slices.Clone(s.topics), (*extremeTopic).deletesAll)
}

func (s *extremeSite) wantNewSegments() {
	for _, e := range s.keepingTopics() {
		last := filepath.Join(s.node.Broker.DataDir(), e.name+"-0", fmt.Sprintf("%020d.log", e.end-2))
		if _, err := os.Stat(last); err != nil {
			s.T.Errorf("%s: the last batch did not begin a segment: %v", e, err)
		}
	}
}

// awaitCompaction returns when the broker's cleaner has passed over every topic that it may compact.
func (s *extremeSite) awaitCompaction() {
	harness.WaitFor(s.T, "compaction", time.Minute, func(context.Context) error {
		checkpoint, err := os.ReadFile(filepath.Join(s.node.Broker.DataDir(), "cleaner-offset-checkpoint"))
		if err != nil {
			return err
		}
		for _, e := range s.keepingTopics() {
			if e.isCompacted() && !strings.Contains(string(checkpoint), fmt.Sprintf("\n%s 0 %d\n", e.name, e.end-2)) {
				return fmt.Errorf("%s is not compacted up to its active segment", e)
			}
		}
		return nil
	})
}

func (s *extremeSite) wantLastRecords() {
	for _, e := range s.keepingTopics() {
		req := kmsg.NewPtrFetchRequest()
		req.Version = 11
		req.Topics = []kmsg.FetchRequestTopic{{Topic: e.name, Partitions: []kmsg.FetchRequestTopicPartition{fetchPartition(0, e.end-2)}}}
		resp, err := harness.RawCall[*kmsg.FetchResponse](s.T.Context(), s.node.Broker.Addr(), req)
		noError(s.T, err)
		p := resp.Topics[0].Partitions[0]
		if p.HighWatermark != e.end || len(p.RecordBatches) == 0 {
			s.T.Errorf("%s: the broker returns %d bytes up to offset %d, want offset %d: %v",
				e, len(p.RecordBatches), p.HighWatermark, e.end, kerr.ErrorForCode(p.ErrorCode))
		}
	}
}

// storageError matches a line in which a broker reports a failed append, compaction, flush or log directory.
var storageError = regexp.MustCompile(`.*( (ERROR|FATAL) (\w*Log\w*|ReplicaManager|KafkaScheduler):|as uncleanable).*`)

func (s *extremeSite) wantNoErrorInBrokersLog() {
	logs, err := filepath.Glob(filepath.Join(s.node.Broker.Dir, "*.log"))
	noError(s.T, err)
	var all []byte
	for _, path := range logs {
		text, err := os.ReadFile(path)
		noError(s.T, err)
		all = append(all, text...)
	}
	if !strings.Contains(string(all), "Recovering unflushed segment") {
		s.T.Error("the broker's log does not show that it has recovered segments")
	}
	for _, line := range storageError.FindAllString(string(all), -1) {
		if !strings.Contains(line, broker.ScratchTopic) { // a node provokes errors there, to examine its broker
			s.T.Errorf("the broker has logged: %s", line)
		}
	}
}

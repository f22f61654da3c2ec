//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/e2e/harness"
)

// numberedAck is an acknowledgement of record number n of a producer.
type numberedAck struct {
	n         int
	partition int32
	offset    int64
}

// ackLog is what producers were told, in order.
type ackLog struct {
	mu   sync.Mutex
	acks []numberedAck
	errs []error
}

func (l *ackLog) add(n int, partition int32, offset int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.errs = append(l.errs, fmt.Errorf("record %d: %w", n, err))
		return
	}
	l.acks = append(l.acks, numberedAck{n, partition, offset})
}

func (l *ackLog) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acks)
}

// loadedProducer sends numbered records with several batches in flight until its
// context ends, and returns when all of them have an outcome.
type loadedProducer struct {
	topic string
	run   func(ctx context.Context, bootstrap []string, topic string, log *ackLog) error
}

const recreatedPause = 2 * time.Millisecond // between two records

// TestRecreatedUnderLoad deletes topics and creates them again while idempotent
// producers have batches in flight. They go on: what the new topic acknowledged is
// there, once and in order.
func TestRecreatedUnderLoad(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: func(*harness.Node) []string { return []string{"topics.auto_create_topics_enable=false"} }})
	producers := []loadedProducer{{"franz", produceFranz}, {"sarama", produceSarama}}
	const partitions = 3
	for _, p := range producers {
		c.CreateTopic(c.Node(1), p.topic, partitions)
	}
	c.CreateTopic(c.Node(1), "java", partitions)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	logs := make([]*ackLog, len(producers))
	ended := make(chan error, len(producers))
	for i, p := range producers {
		logs[i] = &ackLog{}
		go func() { ended <- p.run(ctx, c.Bootstrap(), p.topic, logs[i]) }()
	}
	java := harness.StartJavaProducer(t, c.Dir, c.Bootstrap(), "java", 500, "linger.ms=0", "batch.size=200")

	marks := make([]int, len(producers)) // acknowledgements from there on are the new topic's
	javaMark := 0
	goOn := func(records int) {
		t.Helper()
		harness.WaitFor(t, "records in the new topics", time.Minute, func(context.Context) error {
			for i, p := range producers {
				if n := logs[i].count() - marks[i]; n < records {
					return fmt.Errorf("%s: %d acknowledged", p.topic, n)
				}
			}
			if n := len(java.Stdout.Snapshot()) - javaMark; n < records {
				return fmt.Errorf("java: %d acknowledged", n)
			}
			return nil
		})
	}
	for range 3 {
		goOn(300)
		for i, p := range producers {
			recreateTopic(c, p.topic, partitions)
			marks[i] = logs[i].count()
		}
		recreateTopic(c, "java", partitions)
		javaMark = len(java.Stdout.Snapshot())
	}
	goOn(1000)
	stop()
	for range producers {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	acks := java.Stop(t)
	for i, p := range producers {
		for _, err := range logs[i].errs {
			t.Errorf("%s: %v", p.topic, err)
		}
		checkRecreated(c, p.topic, partitions, logs[i].acks, marks[i])
	}
	var numbered []numberedAck
	for _, a := range acks {
		n, err := strconv.Atoi(a.Value)
		if err != nil {
			t.Fatal(err)
		}
		numbered = append(numbered, numberedAck{n, a.Partition, a.Offset})
	}
	checkRecreated(c, "java", partitions, numbered, javaMark)
	c.Verify()
}

func recreateTopic(c *harness.Cluster, topic string, partitions int32) {
	c.T.Helper()
	if err := harness.DeleteTopic(c.T.Context(), c.Node(1).KafkaAddr(), topic); err != nil {
		c.T.Fatal(err)
	}
	c.CreateTopic(c.Node(2), topic, partitions)
}

// checkRecreated holds what each broker has against what was acknowledged after
// the topic was created last. The first of those may still be the former topic's,
// told late: one that stands nowhere must have been in flight then.
func checkRecreated(c *harness.Cluster, topic string, partitions int32, acks []numberedAck, mark int) {
	c.T.Helper()
	ends := map[int32]int64{}
	for _, a := range acks[min(mark+200, len(acks)):] {
		ends[a.partition] = max(ends[a.partition], a.offset+1)
	}
	if len(ends) == 0 {
		c.T.Errorf("%s: nothing was acknowledged after the topic was created again (%d before)", topic, len(acks))
		return
	}
	c.WaitBrokersHold(c.Nodes, topic, ends)
	for id, d := range c.ReadBrokers(c.Nodes, topic, partitions) {
		at := map[int]numberedAck{}
		for partition, records := range d {
			last := -1
			for _, r := range records {
				n, err := strconv.Atoi(r.Value)
				if err != nil || n <= last {
					c.T.Errorf("%s, broker of node %d: %q stands at %d/%d after %d", topic, id, r.Value, partition, r.Offset, last)
				}
				at[n], last = numberedAck{n, partition, r.Offset}, n
			}
		}
		lost := 0
		for i, a := range acks[mark:] {
			if got, ok := at[a.n]; ok && got != a || !ok && i > 200 {
				lost++
			}
		}
		if lost > 0 {
			c.T.Errorf("%s, broker of node %d: %d of %d acknowledged records are not where they were acknowledged", topic, id, lost, len(acks)-mark)
		}
		c.T.Logf("%s, broker of node %d: %d records, %d acknowledged since", topic, id, len(at), len(acks)-mark)
	}
}

// produceFranz speaks versions without topic ids: with them franz-go gives a topic
// up that was created again, through Kafka too.
func produceFranz(ctx context.Context, bootstrap []string, topic string, log *ackLog) error {
	cl, err := kgo.NewClient(append(harness.ClientOpts(bootstrap), kgo.MaxVersions(kversion.V2_7_0()), kgo.UnknownTopicRetries(-1), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	tick := time.NewTicker(recreatedPause)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		cl.Produce(context.Background(), &kgo.Record{Topic: topic, Value: []byte(strconv.Itoa(n))}, func(r *kgo.Record, err error) {
			log.add(n, r.Partition, r.Offset, err)
		})
		<-tick.C
	}
	flush, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return cl.Flush(flush)
}

func produceSarama(ctx context.Context, bootstrap []string, topic string, log *ackLog) error {
	cfg := sarama.NewConfig()
	cfg.Version = sarama.V3_6_0_0
	cfg.Producer.RequiredAcks, cfg.Producer.Idempotent, cfg.Net.MaxOpenRequests = sarama.WaitForAll, true, 1
	cfg.Producer.Retry.Max, cfg.Producer.Retry.Backoff = 1000, 50*time.Millisecond
	cfg.Metadata.Retry.Max = 1000
	cfg.Producer.Return.Successes = true
	cfg.Producer.Partitioner = sarama.NewRoundRobinPartitioner
	p, err := sarama.NewAsyncProducer(bootstrap, cfg)
	if err != nil {
		return err
	}
	var outcomes sync.WaitGroup
	outcomes.Go(func() {
		for m := range p.Successes() {
			log.add(m.Metadata.(int), m.Partition, m.Offset, nil)
		}
	})
	outcomes.Go(func() {
		for e := range p.Errors() {
			log.add(e.Msg.Metadata.(int), 0, 0, e.Err)
		}
	})
	tick := time.NewTicker(recreatedPause)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		p.Input() <- &sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(strconv.Itoa(n)), Metadata: n}
		<-tick.C
	}
	done := make(chan struct{})
	go func() { p.AsyncClose(); outcomes.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-time.After(time.Minute):
		return errors.New("sarama has records that never get an outcome")
	}
}

//go:build e2e

package deadletters

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"lockstep/e2e/harness"
)

// Each of three partitions has six jobs. One is accepted, and one is delivered twice.
const (
	partitions = 3
	deliveries = 7 * partitions
	failedJobs = 5 * partitions
)

// side is Kafka or Lockstep. The worker may read the jobs and configure its groups, and nothing else.
type side struct{ admin, worker *user }

func newSide(t *testing.T, servers ...string) side {
	s := side{connect(t, "admin", servers...), connect(t, "worker", servers...)}
	s.admin.must(s.admin.alter(kmsg.ConfigResourceTypeBroker, "", "errors.deadletterqueue.auto.create.topics.enable", "true"))
	s.admin.create(harness.NewTopic("jobs", partitions),
		harness.NewTopic("dlq.copies", 2, enable, "true", "max.message.bytes", "5000"),
		harness.NewTopic("dlq.closed", 1),
		harness.NewTopic("orders", 1, enable, "true"))

	s.allow(harness.OpRead, harness.OnTopic, "jobs")
	s.allow(harness.OpRead, harness.OnGroup, "to-")
	s.allow(harness.OpAlterConfigs, harness.OnGroup, "to-")

	for p := range int32(partitions) {
		jobs := []*kgo.Record{
			{Value: []byte("accept")},
			{Key: []byte("k"), Value: []byte("reject"), Headers: []kgo.RecordHeader{{Key: "own", Value: []byte("header")}}},
			{Value: []byte("release")},
			{Key: []byte("tombstone")},
			{Key: []byte("large"), Value: make([]byte, 10_000)},
			{Key: []byte{}, Value: []byte{}},
		}
		for _, r := range jobs {
			r.Topic, r.Partition = "jobs", p
		}
		s.admin.must(s.admin.ProduceSync(t.Context(), jobs...).FirstErr())
	}
	return s
}

func (s side) allow(op kmsg.ACLOperation, on kmsg.ACLResourceType, prefix string) {
	req := kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: on, ResourceName: prefix, ResourcePatternType: harness.PrefixName,
		Principal: "User:worker", Host: "*", Operation: op, PermissionType: harness.AllowACL}}}
	resp, err := req.RequestWith(s.admin.t.Context(), s.admin)
	s.admin.must(err)
	s.admin.must(kerr.ErrorForCode(resp.Results[0].ErrorCode))
}

// outcome returns all that the two sides must agree on.
func (s side) outcome() []string {
	return slices.Concat(
		s.admin.letters("dlq.copies", 2, failedJobs),
		s.admin.letters("dlq.created", 1, failedJobs),
		s.admin.letters("dlq.closed", 1, 0),
		s.admin.letters("orders", 1, 0),
		[]string{
			s.admin.describe(ofTopic, "dlq.created", enable),
			s.admin.describe(ofTopic, "dlq.created", "message.timestamp.type"),
			s.admin.describe(ofGroup, "to-orders", topicName),
			s.admin.describe(ofGroup, "other", topicName),
			s.admin.describe(ofGroup, "other", copyRecord),
			fmt.Sprint("the worker may not produce: ", errors.Is(harness.SendAs(s.worker.t.Context(), s.worker.Client, "dlq.copies", "x"), kerr.TopicAuthorizationFailed)),
			fmt.Sprint("it opens a topic: ", s.worker.alter(ofTopic, "dlq.closed", enable, "true")),
			fmt.Sprint("it redirects another group: ", s.worker.alter(ofGroup, "other", topicName, "dlq.copies")),
			fmt.Sprint("it names an internal topic: ", s.worker.alter(ofGroup, "to-offsets", topicName, "__consumer_offsets")),
		})
}

func securedKafka(t *testing.T) (addr string) {
	b := harness.MakeBroker(t, t.TempDir(), 1)
	b.Dist = harness.KafkaRelease(t, release)
	port := harness.FreePort(t)
	harness.Secure(b, port, "worker")
	harness.StartBrokers(t, b)
	return harness.Loopback(port)
}

func securedCluster(t *testing.T) *harness.Cluster {
	ports := map[int]int{}
	return harness.NewClusterWith(t, harness.ClusterOpts{
		Settings: func(n *harness.Node) []string {
			ports[n.ID] = harness.FreePort(t)
			return []string{"broker.client_server=" + harness.Loopback(ports[n.ID])}
		},
		Prepare: func(_ *testing.T, n *harness.Node) { harness.Secure(n.Broker, ports[n.ID], "worker") },
	})
}

// TestDeadLettersAsInKafka runs the same workers on a plain broker and on a cluster, whose brokers need no dead letters of
// their own. Then it kills a leader that has letters to write.
func TestDeadLettersAsInKafka(t *testing.T) {
	c := securedCluster(t)
	ours := newSide(t, c.Bootstrap()...)
	kafka := newSide(t, securedKafka(t))

	var workers errgroup.Group
	for _, s := range []side{ours, kafka} {
		for _, topic := range []string{"dlq.copies", "dlq.created", "dlq.closed", "orders"} {
			s.worker.sendLettersTo("to-"+topic, topic, topic == "dlq.copies")
			workers.Go(func() error { return s.worker.work(t.Context(), "to-"+topic, "jobs", after(deliveries)) })
		}
	}
	ours.admin.must(workers.Wait())

	harness.WaitFor(t, "advice in the status", time.Minute, func(ctx context.Context) error {
		out, unhealthy := c.Node(1).CLI(ctx, "status")
		if unhealthy == nil || !strings.Contains(out, enable+"=true") || !strings.Contains(out, "topic orders does not start with") {
			return fmt.Errorf("it says %s", out)
		}
		t.Log(out)
		return nil
	})

	want := strings.Join(kafka.outcome(), "\n")
	t.Logf("Kafka:\n%s", want)
	if got := strings.Join(ours.outcome(), "\n"); got != want {
		t.Errorf("Lockstep:\n%s", got)
	}

	killWhileRejecting(c, ours)

	// Kafka has dropped these. Here they have outlived their leader, and need no member.
	ours.admin.must(ours.admin.alter(ofTopic, "dlq.closed", enable, "true"))
	ours.admin.letters("dlq.closed", 1, failedJobs)
}

// killWhileRejecting kills the leader of jobs/0 with its broker, while a worker rejects records on all nodes.
func killWhileRejecting(c *harness.Cluster, s side) {
	const records = 6000
	ctx, cancel := context.WithCancel(c.T.Context())
	defer cancel()

	s.admin.create(harness.NewTopic("jobs.many", 6), harness.NewTopic("dlq.many", 5, enable, "true"))
	s.worker.sendLettersTo("to-many", "dlq.many", true)
	missing := make(map[string]bool)
	var jobs []*kgo.Record
	for i := range records {
		place := fmt.Sprint(i%6, "/", i/6)
		missing[place] = true
		jobs = append(jobs, &kgo.Record{Topic: "jobs.many", Partition: int32(i % 6), Value: []byte(place)})
	}
	s.admin.must(s.admin.ProduceSync(ctx, jobs...).FirstErr())

	shown, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("jobs")}}}).RequestWith(ctx, s.admin)
	s.admin.must(err)

	busy := make(chan struct{})
	noteBusy := sync.OnceFunc(func() { close(busy) })
	ended := make(chan error, 1)
	go func() {
		defer noteBusy()
		ended <- s.worker.work(ctx, "to-many", "jobs.many", func(deliveries int) bool {
			if deliveries > records/4 {
				noteBusy()
			}
			return false
		})
	}()
	<-busy
	c.KillNode(int(shown.Topics[0].Partitions[0].Leader))

	letters := 0
	s.admin.read("dlq.many", func(r *kgo.Record) bool {
		place := fmt.Sprintf("%s/%s", r.Headers[1].Value, r.Headers[2].Value)
		if place != string(r.Value) {
			c.T.Errorf("the dead letter of %s has the value %q", place, r.Value)
		}
		letters++
		delete(missing, place)
		return len(missing) == 0
	})
	c.T.Logf("%d dead letters for %d records", letters, records)

	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		c.T.Error(err)
	}
}

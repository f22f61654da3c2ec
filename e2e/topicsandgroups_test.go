//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// inventoryRun is a cluster with the topic "orders". Partition N has 10*(N+1) plain records.
type inventoryRun struct {
	*harness.Cluster
	t *testing.T
}

const inventoryPartitions = 4

// TestTopicsAndGroupsAgreeWithKafkasTools compares lockstep topics and lockstep groups with kafka-consumer-groups,
// kafka-share-groups and kafka-log-dirs. Then it takes a broker away, and the majority.
func TestTopicsAndGroupsAgreeWithKafkasTools(t *testing.T) {
	r := newInventoryRun(t, harness.ClusterOpts{})
	r.transact("committed", new(kgo.TryCommit))
	r.transact("aborted", new(kgo.TryAbort))
	r.transact("open", nil)
	r.startGroups()

	deleted, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "orders",
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 1, Offset: 15}}}}}).RequestWith(t.Context(), r.client())
	r.must(err)
	r.must(kerr.ErrorForCode(deleted.Topics[0].Partitions[0].ErrorCode))

	// The transactions have added three records and two markers to each partition.
	r.prints(2, "groups", `billing classic Stable 1 34 idle classic Empty 0 34 modern consumer Stable 1 34 queue share Empty 0 12$`)
	r.prints(3, "groups billing", `orders 1 3 15 25 22 \S+ orders 2 - 0 35 - \S+`)
	r.prints(1, "topics orders", `orders 4 \S+ \w*B [\d.]+ \S+ \S+ 3/3 -`)
	r.compareLag("ConsumerGroupCommand", 2*inventoryPartitions+2, 5, "billing", "idle", "modern")
	r.compareLag("ShareGroupCommand", 1, 4, "queue")
	r.compareSizes()

	// A snapshot from before a group's first commit must not deny that it exists.
	const odd = "a/b?c=%41 \x1b[2J"
	r.Node(1).Must(t, "groups")
	r.commit(odd)
	if out := r.Node(1).Must(t, "groups", odd); !strings.Contains(out, fmt.Sprintf("%q", odd)) {
		t.Errorf("the name is not escaped: %q", out)
	}

	r.Node(3).Broker.Kill9(t)
	r.prints(3, "topics", `orders 4 \S+ \w*B \S+ \S+ [12,]+ 2/3 4 under-replicated`)
	r.prints(3, "groups", `idle classic Empty 0 34`)

	r.Node(2).StopProxy(t)
	r.Node(3).StopProxy(t)
	r.prints(1, "topics", `orders 4 \S+ \w*B \? \S+ \? \?/3 \?`)
	r.prints(1, "groups idle", `idle classic Unknown \? \? .* orders 0 3 \? \? \? -`)
}

func newInventoryRun(t *testing.T, opts harness.ClusterOpts) *inventoryRun {
	r := &inventoryRun{harness.NewClusterWith(t, opts), t}
	r.CreateTopic(r.Node(1), "orders", inventoryPartitions)

	var records []*kgo.Record
	for p := range int32(inventoryPartitions) {
		for i := range 10 * (p + 1) {
			records = append(records, &kgo.Record{Topic: "orders", Partition: p, Value: fmt.Append(nil, "order ", i)})
		}
	}
	r.must(r.client().ProduceSync(t.Context(), records...).FirstErr())
	return r
}

func (r *inventoryRun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// client ends with the test's context, so that closing it does not wait for a cluster without a majority.
func (r *inventoryRun) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(r.Bootstrap()...), kgo.WithContext(r.t.Context()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	r.must(err)
	r.t.Cleanup(cl.Close)
	return cl
}

// transact writes one record to each partition. Without an end the transaction stays open.
func (r *inventoryRun) transact(id string, end *kgo.TransactionEndTry) {
	cl := r.client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
	r.must(cl.BeginTransaction())
	for p := range int32(inventoryPartitions) {
		r.must(cl.ProduceSync(r.t.Context(), &kgo.Record{Topic: "orders", Partition: p, Value: []byte(id)}).FirstErr())
	}

	if end != nil {
		r.must(cl.EndTransaction(r.t.Context(), *end))
	}
}

// commit commits the offset 3 in the first two partitions, and nothing in the others.
func (r *inventoryRun) commit(group string) {
	for p := range int32(2) {
		harness.WaitFor(r.t, "a commit", time.Minute, func(ctx context.Context) error {
			id, err := harness.CoordinatorAt(ctx, r.Node(1).KafkaAddr(), group)
			if err != nil {
				return err
			}

			resp, err := harness.RawCall[*kmsg.OffsetCommitResponse](ctx, r.Node(id).KafkaAddr(),
				&kmsg.OffsetCommitRequest{Version: 5, Group: group, Generation: -1, Topics: harness.CommitOf("orders", p, 3)})
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		})
	}
}

func (r *inventoryRun) startGroups() {
	for _, group := range []string{"billing", "idle", "modern"} {
		r.commit(group)
	}
	r.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	r.client(kgo.ConsumerGroup("modern"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.ServerSideBalancer())

	resp, err := (&kmsg.AlterShareGroupOffsetsRequest{GroupID: "queue", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "orders",
		Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 3}}}}}).RequestWith(r.t.Context(), r.client())
	r.must(err)
	r.must(kerr.ErrorForCode(resp.ErrorCode))
}

// prints waits until a command's output matches. Each run of white space counts as one space.
func (r *inventoryRun) prints(node int, command, want string) {
	r.t.Helper()
	harness.WaitFor(r.t, command, time.Minute, func(ctx context.Context) error {
		out, err := r.Node(node).CLI(ctx, strings.Fields(command)...)
		if err != nil || !regexp.MustCompile(want).MatchString(strings.Join(strings.Fields(out), " ")) {
			return errors.Join(err, fmt.Errorf("want %s, got\n%s", want, out))
		}

		r.t.Logf("lockstep %s\n%s", command, out)
		return nil
	})
}

func (r *inventoryRun) describe(class, addr string, args ...string) string {
	out, err := harness.Kafka(r.t).Tool(r.t.Context(), r.Dir, "org.apache.kafka.tools."+class, append(args, "--bootstrap-server", addr, "--describe")...)
	r.must(err)
	r.t.Logf("%s\n%s", class, out)
	return out
}

// inventoryRow has the fields of a topic's partition and of a group's. A null is an empty number.
type inventoryRow struct {
	Partition, Leader int
	Offset, Lag       json.Number
	Size              int64 `json:"size_bytes"`
}

// atEveryNode waits until check accepts the partitions that each node shows.
func (r *inventoryRun) atEveryNode(command, name string, check func([]inventoryRow) error) {
	for _, n := range r.Nodes {
		harness.WaitFor(r.t, command+" "+name, time.Minute, func(ctx context.Context) error {
			var result struct{ Partitions []inventoryRow }
			out, err := n.CLI(ctx, command, name, "-o", "json")
			if err := errors.Join(err, json.Unmarshal([]byte(out), &result)); err != nil {
				return err
			}
			return check(result.Partitions)
		})
	}
}

func (r *inventoryRun) compareLag(class string, rows, lagColumn int, groups ...string) {
	args := []string{"--timeout", "60000"}
	theirs := make(map[string]map[string]string)
	for _, group := range groups {
		args = append(args, "--group", group)
		theirs[group] = make(map[string]string)
	}

	for line := range strings.Lines(r.describe("consumer.group."+class, r.Node(1).KafkaAddr(), args...)) {
		cells := strings.Fields(line)
		if len(cells) <= lagColumn || cells[1] != "orders" || cells[3] == "-" && len(cells) == lagColumn+1 {
			continue // no row, or a share-partition that has not begun
		}

		theirs[cells[0]][cells[2]] = cells[3] + " " + cells[lagColumn]
		rows--
	}
	if rows != 0 {
		r.t.Fatalf("%s lacks %d rows: %v", class, rows, theirs)
	}

	for group, want := range theirs {
		r.atEveryNode("groups", group, func(partitions []inventoryRow) error {
			ours := make(map[string]string)
			for _, p := range partitions {
				ours[fmt.Sprint(p.Partition)] = fmt.Sprintf("%s %s", cmp.Or(p.Offset, "-"), cmp.Or(p.Lag, "-"))
			}

			if !maps.Equal(ours, want) {
				return fmt.Errorf("offsets and lag are %q, and Kafka's tool has %q", ours, want)
			}
			return nil
		})
	}
}

// compareSizes runs the tool against each broker itself, so that its sizes do not come from a node.
func (r *inventoryRun) compareSizes() {
	theirs := make(map[int]string)
	for _, n := range r.Nodes {
		theirs[n.ID] = r.describe("LogDirsCommand", n.Broker.Addr(), "--topic-list", "orders")
	}

	r.atEveryNode("topics", "orders", func(partitions []inventoryRow) error {
		if len(partitions) != inventoryPartitions {
			return fmt.Errorf("%d partitions", len(partitions))
		}

		for _, p := range partitions {
			entry := regexp.MustCompile(fmt.Sprintf(`\{[^{}]*"orders-%d"[^{}]*\}`, p.Partition)).FindString(theirs[p.Leader])
			var want struct{ Size int64 }
			if json.Unmarshal([]byte(entry), &want) != nil || p.Size != want.Size || p.Size == 0 {
				return fmt.Errorf("%+v, and the leader's broker has %s", p, entry)
			}
		}
		return nil
	})
}

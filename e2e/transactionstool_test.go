//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// TestTransactionsToolOfKafka runs kafka-transactions.sh through three nodes, while one transactional id
// has committed and another has an open transaction.
func TestTransactionsToolOfKafka(t *testing.T) {
	c := harness.NewCluster(t)
	const topic, partitions = "tools", 3
	c.CreateTopic(c.Node(1), topic, partitions)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	write := func(id string) *kgo.Client {
		cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		err = cl.BeginTransaction()
		for p := range int32(partitions) {
			err = errors.Join(err, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: p, Value: []byte(id)}).FirstErr())
		}
		if err != nil {
			t.Fatal(err)
		}
		return cl
	}
	if err := write("done").EndTransaction(ctx, kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	open := write("open")
	producer, _, err := open.ProducerID(ctx)
	if err != nil {
		t.Fatal(err)
	}
	node := 0
	// prints matches the tool's output, in which each run of white space is one space.
	prints := func(args, want string) {
		t.Helper()
		node = node%len(c.Nodes) + 1
		out, err := harness.Kafka(t).Tool(ctx, c.Dir, "org.apache.kafka.tools.TransactionsCommand",
			append([]string{"--bootstrap-server", c.Node(node).KafkaAddr()}, strings.Fields(args)...)...)
		t.Logf("%s\n%s", args, out)
		if err != nil || !regexp.MustCompile(want).MatchString(strings.Join(strings.Fields(out), " ")) {
			t.Errorf("%s: %v; want it to print %s", args, err, want)
		}
	}
	listed := fmt.Sprintf(`open [123] %d Ongoing`, producer)
	prints("list", `TransactionState done [123] \d+ CompleteCommit `+listed+`$`)
	prints("list --duration-filter 1 --transactional-id-pattern op.*", `TransactionState `+listed+`$`)
	prints("describe --transactional-id open", fmt.Sprintf(`open %d 0 Ongoing 600000 \d+ \d+ (tools-[012],?){3}$`, producer))
	// The committed record and its marker have the offsets 0 and 1.
	prints("describe-producers --topic tools --partition 1", fmt.Sprintf(`%d 0 -1 0 \d+ 2\b`, producer))
	// Every open transaction is older than 0 minutes, so the tool asks its coordinator about it.
	const noneHangs = `Duration\(min\)$`
	prints("find-hanging --topic tools --max-transaction-timeout 0", noneHangs)
	prints("find-hanging --broker-id 2 --max-transaction-timeout 0", noneHangs)
	prints("forceTerminateTransaction --transactionalId open", ``)
	prints("describe-producers --topic tools --partition 1", fmt.Sprintf(`%d 0 -1 0 \d+ None`, producer))
	if err := open.EndTransaction(ctx, kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		t.Errorf("a commit after the termination: %v", err)
	}
	c.Verify()
}

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/internal/cluster/status"
)

// Both brokers start without their volumes, and then with them. A transaction is open all the while.
func TestVolumesAreMountedAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("long: a cluster whose brokers restart twice")
	}
	c := startConfigured(t, 3, smallLogs)
	c.awaitOutput(1, statusCommand, []string{"--verbose"}, 0, `  healthy  `, `transactions: on`)
	c.createTopic(1, "ledger", 1)
	c.transact(1, "early")
	open := c.client(c.kafka(1), kgo.TransactionalID("open"))
	if err := open.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	c.produce(open, "ledger", "aborted", 1, 1)
	c.identical()
	c.awaitCheckpoint(1)
	c.awaitCheckpoint(2)

	c.nodes[2].stopBroker()
	c.swapBroker(1, t.TempDir())
	c.startBroker(2, t.TempDir())
	c.awaitOutput(1, acceptLossCommand, nil, 0, `ledger/0:0-2`, `start it with them`)
	c.omits(1, acceptLossCommand, nil, `delete`)

	c.nodes[2].stopBroker()
	c.swapBroker(1, c.brokerDir(1))
	c.startBroker(2, c.brokerDir(2))
	c.awaitOutput(1, statusCommand, nil, 0, `  healthy  `)
	if err := open.EndTransaction(c.ctx, kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	c.transact(1, "late")
	if got, want := c.offsetsOf(1, "ledger", "late-0-0"), []string{"0 early-0-0", "4 late-0-0"}; !slices.Equal(got, want) {
		t.Errorf("a consumer gets %q, want %q", got, want)
	}
	c.identical()
}

// Node 3 was away beyond the Raft log, broker 2 is wiped, and machine 1 is down. Broker 3 has the beginning of each partition, and
// the Raft log of node 2 has more of the end than that of node 3.
func TestLossSparesWhatAnotherNodeHas(t *testing.T) {
	if testing.Short() {
		t.Skip("long: a cluster that trims its Raft logs")
	}
	c := startConfigured(t, 0, smallLogs)
	c.awaitOutput(1, statusCommand, []string{"--verbose"}, 0, `  healthy  `, `transactions: on`)
	for _, topic := range []string{"plain", "ledger", "whole", "ballast"} {
		c.createTopic(1, topic, 1)
	}
	cl := c.client(c.kafka(1), kgo.ProducerBatchCompression(kgo.NoCompression()))
	write := func(value string) {
		c.produce(cl, "plain", value, 1, 1)
		c.transact(1, value)
	}
	write("early")
	c.produce(cl, "whole", "early", 1, 1)
	c.identical()

	c.stop(3)
	c.led(1, "plain", 3)
	write("lost")
	c.awaitCheckpoint(2)

	// Without a broker, node 2 keeps its Raft log. Node 1 trims its own.
	c.nodes[2].stopBroker()
	c.led(1, "plain", 2, 3)
	write("logged")
	c.produce(cl, "whole", "logged", 1, 1)
	c.fillUntilTrimmed("ballast", 1)

	// Node 3 gets the snapshot of node 1, but none of its broker's records.
	c.nodes[3].stopBroker()
	c.start(3)
	applied := c.applied()
	c.awaitReplica(3, "the snapshot", func(r status.Replica) bool { return r.Applied >= applied })
	c.lose(1)
	c.startBroker(3, c.brokerDir(3))
	c.awaitOutput(3, acceptLossCommand, nil, 0, `plain/0 +1-2 `, `node 2 is up, but has not reported how much of plain/0`)

	c.startBroker(2, t.TempDir())
	c.awaitOutput(2, acceptLossCommand, []string{"plain/0:0-1"}, 1, `node 3 has more of plain/0, up to offset 0`)
	const losses = "ledger/0:2-3 plain/0:1-1 whole/0:none"
	c.awaitOutput(3, acceptLossCommand, nil, 0, fmt.Sprintf(` -- %s\n`, losses))
	c.prints(3, acceptLossCommand, []string{"plain/0:1-2"}, 1, `different offsets`)
	c.prints(3, acceptLossCommand, strings.Fields(losses), 0)

	c.awaitOutput(2, membersCommand, []string{"replace", "1"}, 0)
	c.succeed(1, 2)
	for topic, offset := range map[string]int{"plain": 2, "ledger": 4, "whole": 1} {
		want := []string{"0 early-0-0", fmt.Sprint(offset, " logged-0-0")}
		if got := c.offsetsOf(3, topic, "logged-0-0"); !slices.Equal(got, want) {
			t.Errorf("a consumer of %s gets %q, want %q", topic, got, want)
		}
	}
	c.identical()
}

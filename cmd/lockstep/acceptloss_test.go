package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/configs"
)

// lose ends a node and its broker, and empties their disks.
func (c *inCluster) lose(id int32) {
	c.t.Helper()
	n := c.nodes[id]
	if n.app != nil {
		c.stop(id)
	}
	n.stopBroker()
	for _, dir := range []string{n.cfg.DataDir, c.brokerDir(id)} {
		if err := os.RemoveAll(dir); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *inCluster) brokerDir(id int32) string {
	return filepath.Join(filepath.Dir(c.nodes[id].cfg.DataDir), fmt.Sprint("broker", id))
}

// succeed starts an empty node and broker in the place of lost ones, and waits for health.
func (c *inCluster) succeed(id, other int32) {
	c.t.Helper()
	c.awaitOutput(other, membersListCommand, nil, 0, fmt.Sprintf(`(?m)^%d +awaited `, id))
	c.nodes[id].cfg.Raft.Join = true
	c.startBroker(id, c.brokerDir(id))
	c.start(id)
	c.awaitOutput(other, statusCommand, nil, 0, `  healthy  `)
}

// offsetsOf reads partition 0 through a node, up to a record with that value.
func (c *inCluster) offsetsOf(id int32, topic, last string) []string {
	c.t.Helper()
	return c.offsetsAt(c.kafka(id), topic, last)
}

func (c *inCluster) offsetsAt(addr, topic, last string) (got []string) {
	c.t.Helper()
	cl := c.client(addr, kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	for len(got) == 0 || !strings.HasSuffix(got[len(got)-1], last) {
		cl.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) { got = append(got, fmt.Sprintf("%d %.12s", r.Offset, r.Value)) })
		if c.ctx.Err() != nil {
			c.t.Fatalf("%s has only %q", topic, got)
		}
	}
	return got
}

func smallLogs(cfg *configs.Config) {
	cfg.Raft.Groups, cfg.Broker.TrustAfter = 1, 200*time.Millisecond
	cfg.Raft.Log.LogRetainBytes, cfg.Raft.Log.SnapshotBytes, cfg.Raft.Log.SegmentBytes = 1<<20, 1<<20, 2<<20
	cfg.Raft.MaxEntryBytes, cfg.Raft.MaxAppendEntries = 2<<20, 2
}

// One machine is lost, and a partition of the other broker gets a foreign record.
func TestOneBadPartitionOnTheLastBroker(t *testing.T) {
	t.Parallel()
	t.Run("the logs still have the batch", func(t *testing.T) { oneBadPartition(t, false, "2 retried") })
	t.Run("the logs have dropped it", func(t *testing.T) { oneBadPartition(t, true, "3 retried") })
}

func oneBadPartition(t *testing.T, trim bool, retriedAt string) {
	c := startConfigured(t, 3, func(cfg *configs.Config) {
		smallLogs(cfg)
		// Otherwise the batch may be acknowledged at its commit, for as long as the leader takes the lost node for alive.
		cfg.Acknowledge = configs.AcknowledgeBroker
		// The scrub checks the log ends every 10 s. If it found the foreign record first, no batch would be committed or lost.
		cfg.Recovery.ScrubInterval = 0
	})
	c.awaitOutput(1, statusCommand, nil, 0, `  healthy  `)
	c.createTopic(1, "audit", 1)
	c.createTopic(1, "orders", 1)
	c.produce(c.client(c.kafka(1)), "audit", "good", 1, 2)
	c.identical()
	c.lose(2)
	c.led(1, "audit", 2, 3)
	c.produce(c.client(c.nodes[1].cfg.Broker.BootstrapServer), "audit", "foreign", 1, 1)
	retried := make(chan error, 1)
	c.client(c.kafka(1)).Produce(c.ctx, &kgo.Record{Topic: "audit", Value: []byte("retried")}, func(_ *kgo.Record, err error) { retried <- err })

	c.awaitOutput(1, acceptLossCommand, nil, 0, `audit/0 +2-2 +no +when another broker has copied it +no`, `accept-loss --admin \S+ -- audit/0:2-2\n`)
	c.awaitOutput(1, membersCommand, []string{"replace", "2"}, 0)
	c.produce(c.client(c.kafka(1)), "orders", "sound", 1, 1)
	if trim {
		c.fillUntilTrimmed("orders", 1, 3)
	}
	c.awaitOutput(1, acceptLossCommand, []string{"audit/0:1-2"}, 1, `different offsets`)
	c.awaitOutput(1, acceptLossCommand, []string{"orders/0:0-0"}, 1, `or it is complete`)
	c.awaitOutput(1, acceptLossCommand, []string{"audit/0:2-2"}, 0, `accepted: audit/0 loses offsets 2-2`)
	if !trim { // the replica is quarantined, so the batch is saved from the Raft log
		c.prints(1, savedCommand, nil, 0, `audit/0 +1 +0 `)
	}
	c.succeed(2, 1)

	if err := <-retried; err != nil {
		t.Fatalf("the producer whose batch was given up: %v", err)
	}
	c.produce(c.client(c.kafka(1)), "audit", "last", 1, 1)
	want := []string{"0 good-0-0", "1 good-0-1", retriedAt}
	if got := c.offsetsOf(1, "audit", "last-0-0"); !slices.Equal(got[:len(got)-1], want) {
		t.Errorf("a consumer gets %q, want %q", got, want)
	}
	c.identical()

	if !trim { // only the foreign record: the new broker got the other from the Raft log after all
		c.awaitOutput(1, savedCommand, []string{"produce", "audit"}, 0, `produced 1 records`)
	}
}

// transact commits one record to the topic "ledger", and waits for its marker, which follows the response to EndTxn. value has at
// most 8 characters, because offsetsOf shortens the records.
func (c *inCluster) transact(id int32, value string) {
	c.t.Helper()
	cl := c.client(c.kafka(id), kgo.TransactionalID("ledger"))
	if err := cl.BeginTransaction(); err != nil {
		c.t.Fatal(err)
	}
	c.produce(cl, "ledger", value, 1, 1)
	if err := cl.EndTransaction(c.ctx, kgo.TryCommit); err != nil {
		c.t.Fatal(err)
	}
	c.offsetsOf(id, "ledger", value+"-0-0")
}

// excuseAndTrim leaves node 2 stopped, and what its broker lacks of two topics on broker 1 alone. It returns
// the log end of the topic "plain".
func excuseAndTrim(t *testing.T) (c *inCluster, written int64) {
	c = startConfigured(t, 3, smallLogs)
	c.awaitOutput(1, statusCommand, []string{"--verbose"}, 0, `  healthy  `, `transactions: on`)
	c.createTopic(1, "plain", 1)
	c.createTopic(1, "ledger", 1)
	c.produce(c.client(c.kafka(1)), "plain", "early", 1, 2)
	c.transact(1, "early")
	c.identical()
	c.stop(2)
	c.led(1, "plain", 2, 3)
	c.awaitOutput(1, membersCommand, []string{"excuse", "2"}, 0)
	c.transact(1, "lost")
	return c, 2 + c.fillUntilTrimmed("plain", 3)
}

// acceptLosses gives up what node 2 lists, and returns that.
func (c *inCluster) acceptLosses() []string {
	c.t.Helper()
	// No command is offered while the last announcement of node 1 is still valid.
	c.awaitOutput(2, acceptLossCommand, nil, 0, ` -- ledger/0:\S+ plain/0:`)

	out, _, _ := runCommand(acceptLossCommand(), "--admin", c.nodes[2].cfg.Admin.Listen)
	_, named, _ := strings.Cut(out, " -- ")
	c.awaitOutput(2, acceptLossCommand, strings.Fields(named), 0, `accepted: ledger/0`, `accepted: plain/0`)
	return strings.Fields(named)
}

// B is excused, the logs drop what it lacks, and A is lost. A log with transactions goes through a new broker.
func TestLossOfWhatAnExcusedBrokerLacks(t *testing.T) {
	c, written := excuseAndTrim(t)
	c.lose(1)
	c.start(2)

	c.awaitOutput(2, acceptLossCommand, nil, 0, `ledger/0 +2-3 +maybe +when another`, `plain/0 +2-\d+ +maybe +at once`)
	c.awaitOutput(2, membersCommand, []string{"replace", "1"}, 1, `accept-loss`)
	named := c.acceptLosses()
	c.produce(c.client(c.kafka(2)), "plain", "late", 1, 1)
	plain := c.offsetsOf(2, "plain", "late-0-0")
	lost, err := parseLoss(named[1])
	if err != nil || plain[1] != "1 early-0-1" || plain[len(plain)-1] != fmt.Sprint(written, " late-0-0") || int64(len(plain)) != written+1-(lost.to-lost.from) {
		t.Errorf("%d records were written, %v is lost (%v), and a consumer gets %q", written, lost, err, plain)
	}

	c.awaitOutput(2, membersCommand, []string{"replace", "1"}, 0)
	c.succeed(1, 2)
	c.transact(2, "late")
	if got, want := c.offsetsOf(2, "ledger", "late-0-0"), []string{"0 early-0-0", "4 late-0-0"}; !slices.Equal(got, want) {
		t.Errorf("a consumer gets %q, want %q", got, want)
	}
	c.identical()
}

// A returns with records that were given up. Where B has filled the gap, A is not served, and keeps the records
// until an operator requests the rebuild. Where nothing was filled yet, nothing is lost.
func TestNodeReturnsWithRecordsThatWereGivenUp(t *testing.T) {
	c, _ := excuseAndTrim(t)
	c.stop(1)
	c.start(2)
	c.awaitOutput(2, acceptLossCommand, nil, 0, `ledger/0 +2-3 `, `plain/0 +2-\d+ `)
	c.acceptLosses()
	c.produce(c.client(c.kafka(2)), "plain", "late", 1, 1)
	served := c.offsetsOf(2, "plain", "late-0-0")

	c.start(1)
	c.awaitOutput(2, statusCommand, nil, 1, `NOT HEALTHY`, `node 1 quarantines plain/0: given-up: offset 2: `)
	c.awaitOutput(1, statusCommand, nil, 1, `waiting for lockstep rebuild.* only copy`)
	c.awaitOutput(2, verifyCommand, []string{"--topic", "plain", "--wait", "1s"}, 1, `offset 2: its loss was accepted, but node 1 has a record`)
	if kept := c.offsetsAt(c.nodes[1].cfg.Broker.BootstrapServer, "plain", "\x00"); !strings.HasPrefix(kept[2], "2 ") {
		t.Errorf("the broker that returned has %q", kept)
	}

	c.prints(1, rebuildCommand, []string{"plain"}, 0)
	c.awaitOutput(2, statusCommand, nil, 0, `  healthy  `)
	c.identical()
	c.stop(2)
	c.led(1, "plain", 2, 3)
	if got := c.offsetsOf(1, "plain", "late-0-0"); !slices.Equal(got, served) {
		t.Errorf("node 1 serves %q, and node 2 served %q", got, served)
	}
	if got, want := c.offsetsOf(1, "ledger", "lost-0-0"), []string{"0 early-0-0", "2 lost-0-0"}; !slices.Equal(got, want) {
		t.Errorf("a consumer gets %q, want %q", got, want)
	}
}

func FuzzParseLoss(f *testing.F) {
	for _, seed := range []string{"audit/0:100-100", "a.b/12:none", "t/0:5-4", "t/0", "t/-1:0-0", "t/0:0-99999999999999999999"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, arg string) {
		l, err := parseLoss(arg)
		if err != nil {
			return
		}
		if again, err := parseLoss(l.String()); err != nil || again != l || l.from < 0 || l.to < l.from || l.partition < 0 {
			t.Errorf("%q is %+v, and then %+v, %v", arg, l, again, err)
		}
	})
}

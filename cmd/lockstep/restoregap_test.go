package main

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/configs"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/restore"
)

// firstFrom returns the first record that a consumer gets from its own position in partition 0. It is never reset.
func (c *inCluster) firstFrom(topic string, position int64) *kgo.Record {
	c.t.Helper()
	from := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(position)}}
	cl := c.client(c.kafka(1), kgo.ConsumePartitions(from), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	defer cl.Close()
	for {
		fetches := cl.PollFetches(c.ctx)
		if err := fetches.Err(); err != nil {
			c.t.Fatalf("read %s from offset %d: %v", topic, position, err)
		}
		for r := range fetches.RecordsAll() {
			return r
		}
	}
}

func TestRestoreUsesNoOffsetTwice(t *testing.T) {
	c := startBackedUp(t, func(*configs.Config) {})
	c.createTopic(1, "orders", 3) // in several Raft groups
	c.produce(c.client(c.kafka(1)), "orders", "old", 3, 5)
	c.commit("shop", "orders", 2)
	c.point()
	at := archive.FormatTime(c.plan(restore.Request{Topic: "orders", As: "unused"}).Time)
	c.produce(c.client(c.kafka(1)), "orders", "lost", 3, 4)

	// The second round restores the same point, and must also pass the records that followed the first restore.
	for _, round := range []struct {
		gap      string
		firstNew int64
	}{{"12", 9}, {"18", 11}} {
		c.deleteTopic(1, "orders")
		c.awaitOutput(2, restoreCommand, []string{"--topic", "orders", "--at", at, "--yes"}, 0,
			`a gap of `+round.gap+` offsets .*\n  `+round.gap+` reach the log ends that this cluster recorded`)
		values := c.produce(c.client(c.kafka(1)), "orders", "new"+round.gap, 3, 2)
		for position := int64(5); position <= round.firstNew; position++ {
			if r := c.firstFrom("orders", position); r.Offset != round.firstNew || string(r.Value) != values[0][0] {
				t.Errorf("a consumer at offset %d continues with %q at offset %d", position, r.Value, r.Offset)
			}
		}
	}
	if r := c.next("shop", "orders"); r.Offset != 2 {
		t.Errorf("the consumer group continues at offset %d", r.Offset)
	}
	c.awaitOutput(1, statusCommand, []string{"--wait", "1m"}, 0)
	c.identical()

	c.deleteTopic(1, "orders")
	c.awaitOutput(2, restoreCommand, []string{"--topic", "orders", "--at", at, "--skip-offsets", "0", "--yes"}, 0)
	c.produce(c.client(c.kafka(1)), "orders", "reused", 3, 1)
	if r := c.firstFrom("orders", 5); r.Offset != 5 {
		t.Errorf("with --skip-offsets 0, the first new record has offset %d", r.Offset)
	}
}

func TestRestoreUnderADeletedName(t *testing.T) {
	c := startBackedUp(t, func(*configs.Config) {})
	for topic, records := range map[string]int{"orders": 20, "corrected": 5} {
		c.createTopic(1, topic, 1)
		c.produce(c.client(c.kafka(1)), topic, "old", 1, records)
	}
	c.point()
	c.deleteTopic(1, "orders")
	c.awaitOutput(2, restoreCommand, []string{"--topic", "corrected", "--as", "orders", "--yes"}, 0, `orders +0:20\n`)

	// The log ends with its last record, and the backup knows the reservation.
	c.point()
	p := c.plan(restore.Request{Topic: "orders", At: time.Now(), As: "copy"})
	if got := p.Topics[0]; got.Offsets != 5 || got.FirstNewOffsets[0] != 5 {
		t.Errorf("a copy under a new name is planned as %+v", got)
	}
	store, err := archive.New(c.nodes[1].cfg.Backup)
	if err != nil {
		t.Fatal(err)
	}
	chosen, err := store.Choose(c.ctx, archive.Selector{Topic: "orders", At: p.Time})
	if err != nil {
		t.Fatal(err)
	}
	if got := chosen.State.Partitions[format.TP{Topic: chosen.TopicID}]; got.End != 5 || got.ReservedEnd != 20 {
		t.Errorf("the restore point has %+v", got)
	}

	c.produce(c.client(c.kafka(1)), "orders", "new", 1, 1)
	if r := c.firstFrom("orders", 12); r.Offset != 20 {
		t.Errorf("the first new record has offset %d", r.Offset)
	}
}

package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/backup/restore"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/weakbroker"
	"lockstep/proxy"
)

// withBackup gives the first two nodes a store, and takes points only on request.
func withBackup(t *testing.T, store string) func(*configs.Config) {
	key := filepath.Join(t.TempDir(), "backup.key")
	writeFile(t, key, []byte(strings.Repeat("k", 32)))
	return func(cfg *configs.Config) {
		if cfg.Node.ID < 3 {
			cfg.Backup.To, cfg.Backup.KeyFile, cfg.Backup.Interval = store, key, time.Hour
		}
	}
}

func (c *inCluster) commit(group, topic string, offset int64) {
	c.t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	p.Offset = offset
	req.Group, req.Topics = group, []kmsg.OffsetCommitRequestTopic{{Topic: topic, TopicID: c.nodes[1].app.Monitor().View().Topics.Named(topic).KafkaID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}}
	if got := c.request(1, req).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 {
		c.t.Fatalf("commit: %+v", got)
	}
}

// next returns the first record that a member of a consumer group gets.
func (c *inCluster) next(group, topic string) *kgo.Record {
	c.t.Helper()
	cl := c.client(c.kafka(1), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	for c.ctx.Err() == nil {
		for r := range cl.PollFetches(c.ctx).RecordsAll() {
			if r.Partition == 0 {
				return r
			}
		}
	}
	c.t.Fatalf("no record of %s", topic)
	return nil
}

func TestDeletedTopicIsRestored(t *testing.T) {
	t.Parallel()
	t.Run("as Kafka", func(t *testing.T) { restoreDeleted(t, 0) })
	t.Run("weak brokers and a witness", func(t *testing.T) { restoreDeleted(t, 3, weakbroker.Sequences, weakbroker.NoTopicIDs) })
}

func restoreDeleted(t *testing.T, witness int32, weak ...weakbroker.Weakness) {
	store := t.TempDir()
	c := startConfigured(t, witness, withBackup(t, store), weak...)
	c.awaitOutput(2, statusCommand, nil, 0, `backup: complete \d+ s ago \(node 1\)`)
	c.createTopic(1, "orders", 3)
	c.createTopic(1, "empty", 2)
	want := c.produce(c.client(c.kafka(1)), "orders", "old", 3, 5)
	c.commit("shop", "orders", 2)
	c.request(1, &kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: "orders", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}}}}})
	c.prints(2, backupCommand, []string{"now"}, 0, `the point of \S+ is complete \(node 1\)`)
	c.prints(2, restoreCommand, []string{"--topic", "orders", "--yes"}, 1, `topic orders exists, and the backup has no records that the topic has lost`)
	c.prints(2, restoreCommand, []string{"--all", "--yes"}, 1, `needs a cluster without topics`)
	c.prints(3, restoreCommand, []string{"--topic", "orders"}, 1, `no backup.to: run the command at node 1|is a witness`)
	c.deleteTopic(1, "orders")
	c.deleteTopic(1, "empty")
	c.prints(1, backupCommand, []string{"now"}, 0)
	c.prints(2, restoreCommand, []string{"--all", "--yes"}, 1, `most topics were deleted .* --at 2\S+Z has empty, orders \(15 offsets\)`)
	c.prints(2, restoreCommand, []string{"--all", "--yes", "--at", "2999-01-01T00:00Z"}, 1, `has empty, orders`, `there is nothing to restore`)
	c.prints(2, backupCommand, []string{"list", "--topic", "orders"}, 0, `test-\w+ +1 +2\S+Z`, `Z +2\S+Z +deleted`)
	c.prints(2, restoreCommand, []string{"--topic", "orders", "--at", "1h"}, 1, `the backup goes back to 2`)
	c.prints(2, restoreCommand, []string{"--topic", "orders"}, 1, `orders +3 +15 `, `nothing was restored`)
	c.prints(2, restoreCommand, []string{"--topic", "orders", "--yes"}, 0, `restored; `)
	c.prints(2, restoreCommand, []string{"--topic", "empty", "--yes"}, 0, `empty +2 +0 `)
	c.prints(1, restoreCommand, []string{"--topic", "orders", "--at", time.Now().Add(-time.Hour).Format(time.RFC3339), "--as", "x/y"}, 2, `is not a valid topic name`)
	if shown, _ := c.nodes[2].app.Monitor().View().Topics.Named("orders").Partitions[0].AsShown(); len(shown) != 1 {
		t.Errorf("the topic had replication factor 1, and shows the replicas %v", shown)
	}
	if r := c.next("shop", "orders"); r.Offset != 2 {
		t.Errorf("the consumer group goes on at offset %d", r.Offset)
	}
	cl := c.client(c.kafka(1))
	c.produce(cl, "empty", "new", 2, 1)
	join(want, c.produce(cl, "orders", "new", 3, 2))
	for p := range int32(3) {
		if got := c.read(c.kafka(1), "orders", p, 7); !slices.Equal(got, want[p]) {
			t.Errorf("partition %d has %q", p, got)
		}
	}
	c.awaitOutput(1, statusCommand, []string{"--wait", "1m"}, 0)
	c.identical()

	// The next node goes on, and the restored topic is in the backup too.
	if witness == 0 {
		c.stop(1)
		c.awaitOutput(2, statusCommand, nil, 1, `\(node 2\)`)
	}
	c.prints(2, backupCommand, []string{"now"}, 0)
	c.prints(2, restoreCommand, []string{"--topic", "orders", "--as", "copy"}, 1, `2 topics have had the name`)
	c.prints(2, restoreCommand, []string{"--topic", "orders", "--as", "copy", "--at", "0s", "--skip-offsets", "1000", "-y"}, 0)
	r := &kgo.Record{Topic: "copy"}
	if err := c.client(c.kafka(2)).ProduceSync(c.ctx, r).FirstErr(); err != nil || r.Offset != 1007 {
		t.Errorf("the first new record is at offset %d: %v", r.Offset, err)
	}
	verify := []string{"verify", "--set", "backup.to=" + store, "--set", "backup.key_file="}
	if out, code, err := runCommand(backupCommand(), append(verify[:4:4], verify[4]+c.nodes[1].cfg.Backup.KeyFile)...); code != 0 {
		t.Errorf("%v: %s", err, out)
	}
	if out, code, _ := runCommand(backupCommand(), append(verify[:4:4], verify[4]+"none")...); code != 1 || !strings.Contains(out, "another key") {
		t.Errorf("without the key: %d, %s", code, out)
	}
}

// The store has lost an object when the restore begins. Its names wait meanwhile, also over a restart of
// the node, and nothing adopts what the broker has of them.
func TestRestoreThatStandsStill(t *testing.T) {
	store := t.TempDir()
	backup := withBackup(t, store)
	c := startConfigured(t, 0, func(cfg *configs.Config) {
		backup(cfg)
		cfg.Topics.Adopt = configs.AdoptAuto
	})
	c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	c.createTopic(1, "orders", 1)
	want := map[int32][]string{}
	for i := range 2 {
		join(want, c.produce(c.client(c.kafka(1)), "orders", fmt.Sprint(i), 1, 3))
		c.prints(1, backupCommand, []string{"now"}, 0)
	}
	client, addr := admin.NewClient(nil), c.nodes[2].cfg.Admin.Listen
	defer client.Close()
	begin := func(as string) (mend func()) {
		plan, err := client.PlanRestore(c.ctx, addr, restore.Request{Topic: "orders", As: as})
		if err != nil {
			t.Fatal(err)
		}
		mend = c.damageLastRecords(plan)
		if err := client.StartRestore(c.ctx, addr, plan.ID); err != nil {
			t.Fatal(err)
		}
		c.awaitOutput(3, statusCommand, nil, 0, `being restored by node 2: topic `+as+`.*is stalled.*it is damaged`)
		return mend
	}
	mend := begin("copy")
	c.stop(2)
	c.start(2)
	c.shown(3, "that the name waits", func(v *proxy.View) bool { return v.Awaits("copy") })
	c.awaitOutput(1, adoptCommand, []string{"copy"}, 1, `only the restore adopts it`)
	c.prints(1, restoreCommand, []string{"--topic", "orders", "--as", "copy", "-y"}, 1, `node 2 restores topic copy already`)
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "copy", NumPartitions: 1, ReplicationFactor: -1}}}
	if got := c.request(1, req).(*kmsg.CreateTopicsResponse).Topics[0]; got.ErrorCode == 0 {
		t.Errorf("a client creates the topic: %+v", got)
	}
	mend()
	c.led(1, "copy")
	if got := c.read(c.kafka(1), "copy", 0, 6); !slices.Equal(got, want[0]) {
		t.Errorf("the topic has %q", got)
	}
	c.awaitOutput(2, restoreCommand, []string{"--topic", "orders", "--as", "other", "--dry-run"}, 0)

	begin("other")
	c.prints(2, restoreCommand, []string{"--cancel"}, 0)
	c.createTopic(1, "other", 1)
	c.produce(c.client(c.kafka(1)), "other", "new", 1, 1)
	c.identical()
}

func TestMoments(t *testing.T) {
	now := time.Date(2026, 12, 27, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{"2026-12-27T09:30:00Z": "09:30:00", "2026-12-27T09:30:00.5+02:00": "07:30:00.5", "2026-12-27 09:30": "08:30:00",
		"2026-12-27T09:30Z": "09:30:00", "90m": "09:30:00", "-1h": "10:00:00", "2h ago": "09:00:00", "yesterday": "", "2026-12-27": "", "0001-01-01T00:00:00Z": ""} {
		if got, err := parseMoment(text, now); (err != nil) != (want == "") || err == nil && got.UTC().Format("15:04:05.9") != want {
			t.Errorf("%s is %s, %v", text, got, err)
		}
	}
}

// A client's topic has taken the name a moment after the restore was requested.
func TestRestoreThatLosesItsName(t *testing.T) {
	c := startConfigured(t, 0, withBackup(t, t.TempDir()))
	c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	c.createTopic(1, "orders", 1)
	c.prints(1, backupCommand, []string{"now"}, 0)
	client, cfg := admin.NewClient(nil), c.nodes[2].cfg
	defer client.Close()
	plan, err := client.PlanRestore(c.ctx, cfg.Admin.Listen, restore.Request{Topic: "orders", As: "late"})
	if err != nil {
		t.Fatal(err)
	}
	c.createTopic(1, "late", 1)
	c.stop(2)
	text, err := json.Marshal(plan)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(cfg.DataDir, restore.FileName), fmt.Appendf(nil, "%x\n%s", sha256.Sum256(text), text))
	c.start(2)
	var p restore.Progress
	for !p.Ended && watch.Pause(c.ctx, 20*time.Millisecond) {
		p, _ = client.RestoreProgress(c.ctx, cfg.Admin.Listen) // the node is starting
	}
	if p.Done || !strings.Contains(p.Problem, "another topic has taken the name") {
		t.Errorf("%+v", p)
	}
}

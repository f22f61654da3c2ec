package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/backup/restore"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// keepCommitting runs transactions that write twice to a topic, until stop returns the values that were committed.
func (c *inCluster) keepCommitting(topic string) (stop func() []string) {
	cl := c.client(c.kafka(1), kgo.TransactionalID("till"), kgo.UnknownTopicRetries(-1))
	stopping := make(chan struct{})
	var committed []string
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; !watch.Closed(stopping); i++ {
			values := []string{fmt.Sprint("debit-", i), fmt.Sprint("credit-", i)}
			err := cl.BeginTransaction()
			for _, value := range values {
				if err == nil {
					err = cl.ProduceSync(c.ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
				}
			}
			if err == nil {
				err = cl.EndTransaction(c.ctx, kgo.TryCommit)
			}
			if err != nil {
				c.t.Errorf("transaction %d: %v", i, err)
				return
			}
			committed = append(committed, values...)
		}
	})
	return func() []string {
		close(stopping)
		running.Wait()
		return committed
	}
}

// groupMember consumes in the background, and commits what it has read.
type groupMember struct {
	client *kgo.Client
	seen   watch.Value[[]string]
}

func (c *inCluster) joinGroup(group, topic string, opts ...kgo.Opt) *groupMember {
	m := new(groupMember)
	cl := c.client(c.kafka(1), append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.HeartbeatInterval(100*time.Millisecond),
		kgo.FetchMaxWait(100*time.Millisecond), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	m.client = cl
	ctx, cancel := context.WithCancel(c.ctx)
	var polling sync.WaitGroup
	polling.Go(func() {
		for ctx.Err() == nil {
			for r := range cl.PollFetches(ctx).RecordsAll() {
				m.seen.Set(append(m.seen.Get(), string(r.Value)))
			}
		}
	})
	c.t.Cleanup(func() {
		cancel()
		polling.Wait()
	})
	return m
}

func (c *inCluster) awaitSeen(m *groupMember, values []string) {
	c.t.Helper()
	missing := slices.Clone(values)
	looked := 0
	if !watch.Until(c.ctx, m.seen.Changed, func(seen []string) bool {
		missing = slices.DeleteFunc(missing, func(value string) bool { return slices.Contains(seen[looked:], value) })
		looked = len(seen)
		return len(missing) == 0
	}) {
		c.t.Fatalf("a group has skipped %q", missing)
	}
}

// valuesUpTo reads partition 0 until it has a value.
func (c *inCluster) valuesUpTo(topic, last string) (values []string, offsets []int64) {
	c.t.Helper()
	cl := c.client(c.kafka(2), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for !slices.Contains(values, last) {
		if c.ctx.Err() != nil {
			c.t.Fatalf("%s has %q, and not %q", topic, values, last)
		}
		for r := range cl.PollFetches(c.ctx).RecordsAll() {
			values = append(values, string(r.Value))
			offsets = append(offsets, r.Offset)
		}
	}
	return values, offsets
}

// Producers, transactions and groups of both protocols run throughout. The groups had not read the deleted topic to its end.
func TestRecreatedTopicIsRestoredUnderItsClients(t *testing.T) {
	c := startConfigured(t, 0, withBackup(t, t.TempDir()))
	c.awaitOutput(2, statusCommand, []string{"--verbose"}, 0, `backup: complete`, `transactions: on`)
	c.createTopic(1, "orders", 3)
	old := c.produce(c.client(c.kafka(1)), "orders", "old", 3, 5)
	c.commit("classic", "orders", 1)
	c.commit("modern", "orders", 1)
	c.prints(1, backupCommand, []string{"now"}, 0)
	doubtful := c.produce(c.client(c.kafka(1)), "orders", "doubtful", 1, 2)[0] // a further point may follow at any time
	c.deleteTopic(1, "orders")

	c.createTopic(1, "orders", 1)
	early := c.produce(c.client(c.kafka(1)), "orders", "new", 1, 10)[0]
	commitOften := kgo.AutoCommitInterval(100 * time.Millisecond)
	members := []*groupMember{c.joinGroup("classic", "orders", commitOften), c.joinGroup("modern", "orders", commitOften, kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer()))}
	// If this one joined again, it would skip all but the last ten records.
	uncommitted := c.joinGroup("uncommitted", "ord.*", kgo.ConsumeRegex(), kgo.DisableAutoCommit(), kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd().Relative(-10)))
	for _, m := range append(members, uncommitted) {
		c.awaitSeen(m, early)
	}
	heartbeatOf := func(group string, m *groupMember) *kmsg.HeartbeatRequest {
		memberID, generation := m.client.GroupMetadata()
		return &kmsg.HeartbeatRequest{Group: group, MemberID: memberID, Generation: generation}
	}
	ofClassic, ofUncommitted := heartbeatOf("classic", members[0]), heartbeatOf("uncommitted", uncommitted)
	stopWriting := c.keepWriting("orders", 1)
	stopCommitting := c.keepCommitting("orders")

	c.prints(2, restoreCommand, []string{"orders", "--yes"}, 0, `orders +3 `, `1[5-7] offsets come back`, `partition 0: 0 to \d+ become 7 to `,
		`group "classic" skips nothing`, `restored; `)
	// A member that stayed would commit its position over the restored offset.
	if code := c.request(1, ofClassic).(*kmsg.HeartbeatResponse).ErrorCode; code != kerr.UnknownMemberID.Code {
		t.Errorf("a member from before the restore gets %v", kerr.ErrorForCode(code))
	}
	if code := c.request(1, ofUncommitted).(*kmsg.HeartbeatResponse).ErrorCode; code == kerr.UnknownMemberID.Code {
		t.Error("the member of a group without offsets was removed")
	}
	plain := c.produce(c.client(c.kafka(1)), "orders", "later", 1, 1)[0]
	committed := stopCommitting()
	for _, r := range stopWriting() {
		plain = append(plain, string(r.Value))
	}
	last := c.produce(c.client(c.kafka(1)), "orders", "last", 1, 1)[0]

	got, offsets := c.valuesUpTo("orders", last[0])
	stored := slices.Index(offsets, 7) - len(old[0])
	if stored < 0 || !slices.Equal(got[:15+stored], slices.Concat(old[0], doubtful[:stored], early)) || offsets[4] != 4 {
		t.Errorf("the topic begins with %q at %v", got[:15], offsets[:15])
	}
	all := slices.Concat(old[0], early, plain, committed, last)
	counts := make(map[string]int)
	for _, value := range got {
		counts[value]++
	}
	if i := slices.IndexFunc(all, func(value string) bool { return counts[value] != 1 }); i >= 0 {
		t.Errorf("the topic has %q %d times", all[i], counts[all[i]])
	}
	for _, m := range members {
		c.awaitSeen(m, slices.Concat(all[1:], old[1], old[2]))
	}
	c.awaitSeen(uncommitted, slices.Concat(plain, committed, last))

	c.prints(1, restoreCommand, []string{"orders", "--yes"}, 0, `topic orders was restored from the point of \S+, and has lost nothing since`)
	c.awaitOutput(1, statusCommand, []string{"--wait", "1m"}, 0)
	c.identical()
}

func (c *inCluster) deleteRecords(topic string, below int64) {
	c.t.Helper()
	req := &kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000,
		Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: below}}}}}
	if got := c.request(1, req).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 {
		c.t.Fatalf("delete records: %+v", got)
	}
}

func TestDeletedRecordsComeBack(t *testing.T) {
	store := t.TempDir()
	backup := withBackup(t, store)
	c := startConfigured(t, 0, func(cfg *configs.Config) {
		backup(cfg)
		cfg.Backup.Exclude = []string{"logs-*"}
	})
	c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	want := make(map[string][]string)
	write := func(what string) {
		for _, topic := range []string{"orders", "payments", "logs-web"} {
			want[topic] = append(want[topic], c.produce(c.client(c.kafka(1)), topic, what, 1, 4)[0]...)
		}
	}
	for _, topic := range []string{"orders", "payments", "logs-web"} {
		c.createTopic(1, topic, 1)
	}
	write("old")
	c.commit("overtaken", "orders", 1)
	c.commit("current", "orders", 4)
	c.prints(1, backupCommand, []string{"now"}, 0)
	c.awaitOutput(3, statusCommand, nil, 0, `not in the backup: logs-web`)
	c.prints(3, backupCommand, []string{"check"}, 0)

	c.deleteRecords("orders", 3)
	c.deleteTopic(1, "payments")
	c.prints(1, backupCommand, []string{"now"}, 0)
	c.createTopic(1, "payments", 1)
	write("new")
	c.commit("overtaken", "orders", 6)
	c.commit("current", "orders", 7)

	c.prints(2, restoreCommand, []string{"logs-web"}, 1, `backup.exclude leaves it out`)
	c.prints(2, restoreCommand, []string{"orders", "payments", "--yes"}, 0, `3 offsets come back, and the 5 `, `every record keeps its offset`, `offset\n(.*\n){1,4}stop consumers that assign`,
		`group "overtaken" skips nothing; it reads 5 offsets again`, `partition 0: 0 to 3 become 4 to 7`)
	for _, topic := range []string{"orders", "payments"} {
		if got := c.read(c.kafka(1), topic, 0, 8); !slices.Equal(got, want[topic]) {
			t.Errorf("%s has %q", topic, got)
		}
	}
	if overtaken, current := c.next("overtaken", "orders").Offset, c.next("current", "orders").Offset; overtaken != 1 || current != 7 {
		t.Errorf("the groups continue at %d and %d", overtaken, current)
	}

	c.prints(1, backupCommand, []string{"now"}, 0)
	out, code, err := runCommand(backupCommand(), "export", "payments", "--from", store, "--key-file", c.nodes[1].cfg.Backup.KeyFile, "-f", `%s\n`)
	if code != 0 || !slices.Equal(strings.Fields(out), want["payments"]) {
		t.Errorf("the export has %q: %v", out, err)
	}
}

// The group would begin with the old records, lose its position to retention, and be reset past the newer record.
func TestRestoreIsRefusedIfRetentionWouldOvertakeAGroup(t *testing.T) {
	c := startConfigured(t, 0, withBackup(t, t.TempDir()))
	c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	c.createTopic(1, "orders", 1)
	producer := c.client(c.kafka(1))
	c.must(producer.ProduceSync(c.ctx, &kgo.Record{Topic: "orders", Value: []byte("old"), Timestamp: time.Now().Add(-2 * time.Hour)}).FirstErr())
	c.produce(producer, "orders", "recent", 1, 1) // usually in the same frame, which then does not count as expired
	c.prints(1, backupCommand, []string{"now"}, 0)
	c.deleteTopic(1, "orders")
	c.createTopic(1, "orders", 1)
	c.produce(c.client(c.kafka(1)), "orders", "new", 1, 1)

	client, addr := admin.NewClient(nil), c.nodes[2].cfg.Admin.Listen
	defer client.Close()
	expiring := restore.Request{Topic: "orders", Config: map[string]string{"retention.ms": "3600000"}}
	plan, err := client.PlanRestore(c.ctx, addr, expiring)
	c.must(err)
	c.commit("reader", "orders", 0) // until now, no group could be overtaken
	c.must(client.StartRestore(c.ctx, addr, plan.ID))
	if err := awaitRestore(c.ctx, client, addr, plan.ID, io.Discard); err == nil || !strings.Contains(err.Error(), "retention may delete") {
		t.Fatalf("after a first commit, the restore ends with %v", err)
	}

	c.prints(2, restoreCommand, []string{"orders", "--topic-config", "retention.ms=3600000", "--dry-run"}, 1, `retention may delete .* restore topic orders alone`)
	plan, err = client.PlanRestore(c.ctx, addr, expiring)
	c.must(err)
	if err := client.StartRestore(c.ctx, addr, plan.ID); err == nil || !strings.Contains(err.Error(), "retention may delete") {
		t.Fatalf("the node starts the refused plan: %v", err)
	}

	c.prints(2, restoreCommand, []string{"orders", "--topic-config", "retention.ms=-1", "--topic-config", "retention.bytes=-1", "--yes"}, 0, `restored; `)
	if first := c.next("reader", "orders"); string(first.Value) != "old" {
		t.Errorf("the group continues with %q", first.Value)
	}
}

// Of several topics, each is planned again when its turn comes.
func TestPlanIsPrintedAgainIfItsOffsetsHaveChanged(t *testing.T) {
	c := startConfigured(t, 0, withBackup(t, t.TempDir()))
	c.recreateOrders()
	c.produce(c.client(c.kafka(1)), "orders", "new", 1, 4)

	client, addr := admin.NewClient(nil), c.nodes[2].cfg.Admin.Listen
	defer client.Close()
	shown, err := client.PlanRestore(c.ctx, addr, restore.Request{Topic: "orders"})
	c.must(err)
	c.deleteRecords("orders", 2)

	var printed strings.Builder
	cmd := restoreCommand()
	cmd.SetOut(&printed)
	c.must((&restoreFlags{topics: []string{"payments", "orders"}}).execute(c.ctx, cmd, client, addr, shown))
	if !strings.Contains(printed.String(), "2 to 3 become 3 to 4") {
		t.Errorf("after the moves %+v, the command prints:\n%s", shown.Merge.Moves, &printed)
	}
}

// A damaged backup deletes nothing. Later the plan is lost after the deletion of the topic in use, and clients create the topic again.
func TestLostRestoreOfATopicInUseIsRepeated(t *testing.T) {
	c := startConfigured(t, 0, withBackup(t, t.TempDir()))
	c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	var want []string
	createAndWrite := func(what string) {
		c.createTopic(1, "orders", 1)
		want = append(want, c.produce(c.client(c.kafka(1)), "orders", what, 1, 3)[0]...)
	}
	createAndWrite("first")
	c.prints(1, backupCommand, []string{"now"}, 0)
	c.deleteTopic(1, "orders")
	createAndWrite("second")

	client, addr := admin.NewClient(nil), c.nodes[2].cfg.Admin.Listen
	defer client.Close()
	plan, err := client.PlanRestore(c.ctx, addr, restore.Request{Topic: "orders"})
	c.must(err)
	mend := c.damageLastRecords(plan)
	c.must(client.StartRestore(c.ctx, addr, plan.ID))
	c.awaitOutput(3, statusCommand, nil, 0, `is stalled.*it is damaged`)
	if topic := c.nodes[2].app.Monitor().View().Topics.Named("orders"); topic == nil || topic.ID != plan.Merge.InUse {
		t.Fatal("the topic in use was deleted, although the backup is damaged")
	}
	want = append(want, c.produce(c.client(c.kafka(1)), "orders", "while the backup is damaged", 1, 1)[0]...)

	c.nodes[2].stopBroker()
	mend()
	c.shown(1, "that the name waits", func(v *proxy.View) bool { return v.Awaits("orders") })
	// A client that misses the topic in the list of all topics would begin its sequences again.
	listed := c.request(1, kmsg.NewPtrMetadataRequest()).(*kmsg.MetadataResponse).Topics
	if len(listed) != 1 || listed[0].ErrorCode != 0 || listed[0].TopicID != plan.Merge.KafkaID || listed[0].Partitions[0].Leader != -1 {
		t.Errorf("while the topic is written again, Metadata lists %+v", listed)
	}
	c.stop(2)
	c.must(os.Remove(filepath.Join(c.nodes[2].cfg.DataDir, restore.FileName)))
	c.startBroker(2, c.firstBrokerDir(2))
	c.start(2)
	c.shown(1, "that the name is free", func(v *proxy.View) bool { return !v.Awaits("orders") })
	if listed := c.request(1, kmsg.NewPtrMetadataRequest()).(*kmsg.MetadataResponse).Topics; len(listed) > 0 {
		t.Errorf("when the name is free, Metadata lists %+v", listed)
	}
	c.awaitOutput(3, statusCommand, nil, 0, `a restore has deleted topic orders and has not finished`)
	createAndWrite("third")

	c.prints(1, restoreCommand, []string{"orders", "--yes"}, 0, `0 to 3 become 3 to 6`, `0 to 2 become 7 to 9`)
	if got := c.read(c.kafka(1), "orders", 0, len(want)); !slices.Equal(got, want) {
		t.Errorf("the topic has %q", got)
	}
	c.identical()
}

func TestBrokenBackupStopsNoClient(t *testing.T) {
	store := t.TempDir()
	c := startConfigured(t, 0, func(cfg *configs.Config) {
		cfg.Backup.To = store
		cfg.Backup.KeyFile = map[int32]string{1: store + ".key", 2: "", 3: store}[cfg.Node.ID]
	})
	c.awaitOutput(1, statusCommand, nil, 0, `healthy, BACKUP STOPPED`, `backup.key_file.*sudo lockstep backup enable`)
	c.createTopic(1, "orders", 1)
	c.produce(c.client(c.kafka(1)), "orders", "record", 1, 1)
	c.prints(2, backupCommand, []string{"now"}, 1, `backup.key_file`)
	c.prints(3, backupCommand, []string{"check"}, 1, `no complete restore point`)
	if files, err := os.ReadDir(store); err != nil || len(files) > 0 {
		t.Errorf("the store has %v: %v", files, err)
	}
}

package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/backup/restore"
)

func (c *inCluster) createOnBroker(direct *kgo.Client, topic string, partitions int32) {
	c.t.Helper()
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: partitions, ReplicationFactor: 1}}}
	if got, err := req.RequestWith(c.ctx, direct); err != nil || got.Topics[0].ErrorCode != 0 {
		c.t.Fatalf("create %s: %+v, %v", topic, got, err)
	}
}

// The names are so long that a thousand offsets go in parts.
func TestOffsetsAreEnteredInParts(t *testing.T) {
	const groups, partitions = 40, 25
	c := startBackedUp(t, func(*configs.Config) {})
	group := func(n int) string { return fmt.Sprint(n, strings.Repeat("g", 500)) }
	direct := c.client(c.nodes[1].cfg.Broker.BootstrapServer)
	c.createOnBroker(direct, "events", partitions)
	c.produce(direct, "events", "event", partitions, groups) // a restore lowers an offset beyond the log end
	for n := range groups {
		req, topic := kmsg.NewPtrOffsetCommitRequest(), kmsg.OffsetCommitRequestTopic{Topic: "events"}
		for p := range int32(partitions) {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: int64(n), LeaderEpoch: -1})
		}
		req.Group, req.Topics = group(n), []kmsg.OffsetCommitRequestTopic{topic}
		if _, err := req.RequestWith(c.ctx, direct); err != nil {
			t.Fatal(err)
		}
	}
	check := func(topic string) {
		t.Helper()
		c.led(1, topic)
		cl := c.client(c.kafka(1))
		for n := range groups {
			got, err := (&kmsg.OffsetFetchRequest{Group: group(n)}).RequestWith(c.ctx, cl)
			if err != nil {
				t.Fatal(err)
			}
			i := slices.IndexFunc(got.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return t.Topic == topic })
			if i < 0 || len(got.Topics[i].Partitions) != partitions || got.Topics[i].Partitions[partitions-1].Offset != int64(n) {
				t.Fatalf("group %d has the offsets %+v", n, got.Topics)
			}
		}
	}
	c.awaitOutput(1, statusCommand, []string{"--wait", "1m"}, 0)
	c.prints(1, adoptCommand, []string{"events"}, 0)
	check("events")
	c.point()
	p := c.plan(restore.Request{Topic: "events", As: "back"})
	c.begin(p)
	c.finish(p)
	check("back")
}

// A password is identified by its iterations.
func (c *inCluster) setUser(cl *kgo.Client, name string, mechanism int8, iterations int32) {
	c.t.Helper()
	req := &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: name, Mechanism: mechanism,
		Iterations: iterations, Salt: []byte("salt"), SaltedPassword: make([]byte, 32*mechanism)}}}
	if iterations == 0 {
		req.Upsertions, req.Deletions = nil, []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: name, Mechanism: mechanism}}
	}
	if got, err := req.RequestWith(c.ctx, cl); err != nil || got.Results[0].ErrorCode != 0 {
		c.t.Fatalf("user %s: %+v, %v", name, got, err)
	}
}

func (c *inCluster) setQuota(cl *kgo.Client, user string, rate float64) {
	c.t.Helper()
	req := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &user}},
		Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: rate, Remove: rate == 0}}}}}
	if got, err := req.RequestWith(c.ctx, cl); err != nil || got.Entries[0].ErrorCode != 0 {
		c.t.Fatalf("quota of %s: %+v, %v", user, got, err)
	}
}

func (c *inCluster) setGroupConfig(group, value string) {
	c.t.Helper()
	config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "share.auto.offset.reset", Value: &value}
	if value == "" {
		config.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{config}}}}
	if got := c.request(1, req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0]; got.ErrorCode != 0 {
		c.t.Fatalf("configs of %s: %+v", group, got)
	}
}

// rules lists the users and quotas of node 2's broker.
func (c *inCluster) rules() (all []string) {
	c.t.Helper()
	cl := c.client(c.nodes[2].cfg.Broker.BootstrapServer)
	users, err := new(kmsg.DescribeUserSCRAMCredentialsRequest).RequestWith(c.ctx, cl)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, u := range users.Results {
		for _, credential := range u.CredentialInfos {
			all = append(all, fmt.Sprint(u.User, " SCRAM-SHA-", 256*int(credential.Mechanism), " ", credential.Iterations))
		}
	}
	quotas, err := new(kmsg.DescribeClientQuotasRequest).RequestWith(c.ctx, cl)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, q := range quotas.Entries {
		for _, v := range q.Values {
			if q.Entity[0].Type == "user" && v.Key == "producer_byte_rate" {
				all = append(all, fmt.Sprint(*q.Entity[0].Name, " ", v.Value))
			}
		}
	}
	slices.Sort(all)
	return all
}

func TestRestoreKeepsUsersAndQuotas(t *testing.T) {
	const old, fresh, sha256, sha512, odd = 4096, 5000, 1, 2, "gone\n\x1b[2J"
	key := filepath.Join(t.TempDir(), "scram.key")
	writeFile(t, key, []byte(strings.Repeat("k", 64)))
	c := startBackedUp(t, func(cfg *configs.Config) { cfg.SCRAM.KeyFile = key })
	c.twoPoints("payroll")
	cl := c.client(c.kafka(1))
	for _, name := range []string{"alice", "late", "revoked", odd} {
		c.setUser(cl, name, sha256, old)
		c.setQuota(cl, name, 1000)
		c.setGroupConfig(name, "earliest")
	}
	c.setUser(cl, "alice", sha512, old)
	c.point()
	at := c.plan(restore.Request{Topic: "payroll", As: "unused"}).Time

	c.deleteTopic(1, "payroll")
	c.setUser(cl, "alice", sha256, fresh)
	c.setUser(cl, "alice", sha512, 0)
	c.setQuota(cl, "alice", 2000)
	c.setGroupConfig("alice", "latest")
	for _, name := range []string{"late", odd} {
		c.setUser(cl, name, sha256, 0)
		c.setQuota(cl, name, 0)
		c.setGroupConfig(name, "")
	}
	c.awaitOutput(2, restoreCommand, []string{"--all", "--at", at.Format("2006-01-02T15:04:05.999Z07:00"), "--dry-run"}, 0,
		`returns: user "gone\\n\\x1b\[2J" \(SCRAM-SHA-256\)`, `returns: quota producer_byte_rate of user "late" = 1000`, `returns: configs of group "late"`,
		`stays: user "alice" \(SCRAM-SHA-256\): its password was set again`, `stays: user "alice": .* SCRAM-SHA-512`,
		`stays: quota producer_byte_rate of user "alice" = 2000: the restore point has 1000`, `stays: configs of group "alice": .*latest.*earliest`,
		`warning: user "late" .* was deleted in this cluster`, `^[^\x1b]*$`)

	p := c.plan(restore.Request{At: at})
	c.setUser(cl, "late", sha512, fresh)
	c.setQuota(cl, "late", 3000)
	c.setUser(cl, "revoked", sha256, 0)
	c.setQuota(cl, "revoked", 0)
	c.setGroupConfig("revoked", "")
	c.begin(p)
	c.finish(p)
	want := []string{"alice 2000", "alice SCRAM-SHA-256 5000", odd + " 1000", odd + " SCRAM-SHA-256 4096", "late 3000", "late SCRAM-SHA-512 5000"}
	if got := c.rules(); !slices.Equal(got, want) {
		t.Errorf("the broker has %q, want %q", got, want)
	}
	c.deleteTopic(1, "payroll")
	left := c.plan(restore.Request{At: at}).Rules
	if !slices.Contains(left.Restored, `configs of group "revoked"`) || slices.Contains(left.Restored, `configs of group "late"`) {
		t.Errorf("the cluster lacks %q", left.Restored)
	}
}

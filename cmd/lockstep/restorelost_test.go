package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/restore"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/weakbroker"
	"lockstep/proxy"
)

// backedUp is a cluster with a backup.
type backedUp struct {
	*inCluster
	store string
	admin *admin.Client
}

func startBackedUp(t *testing.T, edit func(*configs.Config), weak ...weakbroker.Weakness) *backedUp {
	t.Helper()
	c := &backedUp{store: t.TempDir(), admin: admin.NewClient(nil)}
	t.Cleanup(c.admin.Close)
	backup := withBackup(t, c.store)
	c.inCluster = startConfigured(t, 0, func(cfg *configs.Config) {
		backup(cfg)
		edit(cfg)
	}, weak...)
	c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	return c
}

func (c *backedUp) point() {
	c.t.Helper()
	c.awaitOutput(1, backupCommand, []string{"now"}, 0)
}

// twoPoints gives a new topic three records before each of two points.
func (c *backedUp) twoPoints(topic string) (values []string) {
	c.t.Helper()
	c.createTopic(1, topic, 1)
	for i := range 2 {
		values = append(values, c.produce(c.client(c.kafka(1)), topic, fmt.Sprint(i), 1, 3)[0]...)
		c.point()
	}
	return values
}

// plan waits until node 2 has one.
func (c *backedUp) plan(o restore.Request) *restore.Plan {
	c.t.Helper()
	for {
		p, err := c.admin.PlanRestore(c.ctx, c.nodes[2].cfg.Admin.Listen, o)
		if err == nil {
			return p
		}
		if !watch.Pause(c.ctx, restorePollEvery) {
			c.t.Fatal(err)
		}
	}
}

func (c *backedUp) begin(p *restore.Plan) {
	c.t.Helper()
	if err := c.admin.StartRestore(c.ctx, c.nodes[2].cfg.Admin.Listen, p.ID); err != nil {
		c.t.Fatal(err)
	}
}

// beginHalf begins a restore that stands still before the last records of its point, until mend is called.
func (c *backedUp) beginHalf(p *restore.Plan) (mend func()) {
	c.t.Helper()
	mend = c.damageLastRecords(p)
	c.begin(p)
	c.awaitOutput(3, statusCommand, nil, 0, `being restored by node 2.*is stalled.*it is damaged`)
	return mend
}

// damageLastRecords changes the last frame that a plan needs. Its point's own object may have none: any node
// that becomes the uploader takes a point.
func (c *inCluster) damageLastRecords(p *restore.Plan) (mend func()) {
	c.t.Helper()
	cfg := c.nodes[1].cfg.Backup
	a, err := archive.New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	name, _ := format.ParseName(p.Point)
	chosen, err := a.Choose(c.ctx, archive.Selector{Cluster: name.Generation.ClusterFolder, Branch: archive.Branch(name), At: name.Time(), Incomplete: true})
	if err != nil {
		c.t.Fatal(err)
	}
	file, at := "", int64(0)
	for o, err := range a.Headers(c.ctx, chosen.Chain) {
		if err != nil {
			c.t.Fatal(err)
		}
		for i, f := range o.Frames {
			if slices.ContainsFunc(p.Topics, func(t restore.Topic) bool { return t.ID == f.Topic }) {
				file, at = filepath.Join(cfg.To, o.Name.String()), o.FrameStart(i)
			}
		}
	}
	sound, err := os.ReadFile(file)
	if err != nil {
		c.t.Fatal(err)
	}
	damaged := slices.Clone(sound)
	damaged[at] ^= 1
	writeFile(c.t, file, damaged)
	return func() { writeFile(c.t, file, sound) }
}

func (c *backedUp) finish(p *restore.Plan) {
	c.t.Helper()
	for {
		got, err := c.admin.RestoreProgress(c.ctx, c.nodes[2].cfg.Admin.Listen)
		if err == nil && got.Plan == p.ID && got.Done {
			return
		}
		if got.Ended || !watch.Pause(c.ctx, restorePollEvery) {
			c.t.Fatalf("the restore: %+v, %v", got, err)
		}
	}
}

// losePlan leaves node 2 with as much of its restore as a new data_dir has.
func (c *backedUp) losePlan() {
	c.t.Helper()
	c.stop(2)
	if err := os.Remove(filepath.Join(c.nodes[2].cfg.DataDir, restore.FileName)); err != nil {
		c.t.Fatal(err)
	}
	c.start(2)
}

func (c *backedUp) has(topic string, want []string) {
	c.t.Helper()
	c.led(1, topic)
	if got := c.read(c.kafka(1), topic, 0, len(want)); !slices.Equal(got, want) {
		c.t.Errorf("topic %s has %q, want %q", topic, got, want)
	}
}

func TestHalfATopicIsNeverAdopted(t *testing.T) {
	t.Parallel()
	t.Run("as Kafka", func(t *testing.T) { halfATopic(t) })
	t.Run("weak brokers", func(t *testing.T) {
		halfATopic(t, weakbroker.NoSettings, weakbroker.NoTopicIDs, weakbroker.Sequences)
	})
}

func halfATopic(t *testing.T, weak ...weakbroker.Weakness) {
	c := startBackedUp(t, func(cfg *configs.Config) { cfg.Topics.Adopt = configs.AdoptAuto }, weak...)
	want := c.twoPoints("orders")
	other := c.twoPoints("other")
	leaveHalf := func(as string) {
		mend := c.beginHalf(c.plan(restore.Request{Topic: "other", As: as}))
		c.losePlan()
		mend()
		c.plan(restore.Request{Topic: "other", As: "unused"}) // the node is ready
		c.awaitOutput(1, adoptCommand, nil, 0, as+` +unfinished +2 `)
		c.prints(1, adoptCommand, []string{as, "--from", "2"}, 1, `node 2 holds a part of topic "`+as+`"`)
	}

	leaveHalf("a")
	c.awaitOutput(3, statusCommand, nil, 0, `node 2 holds a part of topic "a", from a restore that was not finished`)
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "a", NumPartitions: 1, ReplicationFactor: -1}}}
	if got := c.request(1, req).(*kmsg.CreateTopicsResponse).Topics[0]; got.ErrorCode == 0 {
		t.Errorf("a client creates the topic: %+v", got)
	}
	c.prints(2, restoreCommand, []string{"--topic", "orders", "--as", "a", "-y"}, 0) // it must not continue the other's records
	c.has("a", want)

	leaveHalf("b")
	c.prints(1, restoreCommand, []string{"--topic", "other", "--as", "b", "-y"}, 0)
	c.has("b", other)

	leaveHalf("c")
	c.prints(2, restoreCommand, []string{"--cancel"}, 0)
	c.prints(2, restoreCommand, []string{"--cancel"}, 1, `no unfinished restore`)
	c.createTopic(1, "c", 1)
	c.awaitOutput(1, statusCommand, []string{"--wait", "1m"}, 0)
	c.identical()
}

// The topic with high offsets has the lowest id, and its last record cannot be read.
func TestTopicsAreServedAsTheyFinish(t *testing.T) {
	c := startBackedUp(t, func(*configs.Config) {})
	c.createTopic(1, "seed", 1)
	c.point()
	c.awaitOutput(2, restoreCommand, []string{"--topic", "seed", "--as", "high", "--skip-offsets", "1000000000", "--dry-run"}, 0,
		`high +1 +0 .* 1000000000 +0 `, `a gap of 1000000000 offsets .* about 3 min`, `high +0:1000000000\n`)
	c.prints(2, restoreCommand, []string{"--topic", "seed", "--as", "high", "--skip-offsets", "5100000", "-y"}, 0)
	want := c.twoPoints("small")
	c.produce(c.client(c.kafka(1)), "high", "last", 1, 1)
	c.point()
	at := c.plan(restore.Request{Topic: "high", As: "unused"}).Time
	for _, name := range []string{"seed", "high", "small"} {
		c.deleteTopic(1, name)
	}
	all := restore.Request{At: at}
	mend := c.beginHalf(c.plan(all))
	c.has("small", want)
	c.shown(1, "that the other waits", func(v *proxy.View) bool { return v.Awaits("high") })

	// A served topic is the clients' own.
	c.deleteTopic(1, "seed")
	c.stop(2)
	c.start(2)
	c.awaitOutput(3, statusCommand, nil, 0, `being restored by node 2.*is stalled.*it is damaged`)
	c.createTopic(1, "seed", 1)
	c.deleteTopic(1, "seed")

	c.losePlan()
	mend()
	again := c.plan(all)
	if len(again.Topics) != 2 || !slices.Equal(again.KeptTopics, []string{"small"}) {
		t.Fatalf("after the loss of its node: %+v", again)
	}
	c.begin(again)
	c.finish(again)
	c.led(1, "high")
}

func TestRestoreOfAnOlderBuildGoesOn(t *testing.T) {
	c := startBackedUp(t, func(*configs.Config) {})
	want := c.twoPoints("orders")
	p := c.plan(restore.Request{Topic: "orders", As: "back"})
	mend := c.beginHalf(p)
	c.stop(2)
	text := fmt.Sprintf(`{"id":"1a2b","node":2,"order":{"topic":"orders","as":"back"},"point":%q,"time":"2026-12-27T09:30:00Z","topics":[{"id":%d,"name":"back",`+
		`"partitions":1,"offsets":6,"bytes":400,"expired_bytes":0,"groups":0}],"bytes":400,"room":1000000,"acls":0,"quotas":0,"users":0}`, p.Point, p.Topics[0].ID)
	writeFile(t, filepath.Join(c.nodes[2].cfg.DataDir, restore.FileName), fmt.Appendf(nil, "%x\n%s", sha256.Sum256([]byte(text)), text))
	mend()
	c.start(2)
	c.finish(&restore.Plan{ID: "1a2b"})
	c.has("back", want)
}

//go:build e2e

package deadletters

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// rejectOne has a worker reject a new job.
func (u *user) rejectOne(value string) {
	u.t.Helper()
	u.must(harness.SendAs(u.t.Context(), u.Client, "jobs", value))
	u.must(u.work(u.t.Context(), "workers", "jobs", after(1)))
}

// TestDeadLettersFromAdoptionToLeaving follows a share group from a plain broker into a cluster, through the loss of both
// topics while a letter is stuck, and back onto the broker.
func TestDeadLettersFromAdoptionToLeaving(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Begin:    1,
		Settings: stores.Directory(t).With(),
		Prepare: func(t *testing.T, n *harness.Node) {
			n.Broker.Dist = harness.KafkaRelease(t, release)
			n.Broker.Settings = append(n.Broker.Settings, "errors.deadletterqueue.topic.name.prefix=")
		},
		Seed: func(c *harness.Cluster) {
			u := connect(t, "", c.Node(1).Broker.Addr())
			u.create(harness.NewTopic("jobs", 1), harness.NewTopic("failed", 1, enable, "true"))
			u.sendLettersTo("workers", "failed", true)
			u.rejectOne("1 before")
			u.letters("failed", 1, 1)
		},
	})
	n := c.Node(1)
	n.Must(t, "adopt", "failed")
	n.Must(t, "adopt", "jobs")
	u := connect(t, "", n.KafkaAddr())
	u.rejectOne("2 adopted")
	u.letters("failed", 1, 2)

	u.must(u.alter(ofTopic, "failed", "max.message.bytes", "100"))
	u.rejectOne("3 restored")
	n.Must(t, "backup", "now")
	for _, topic := range []string{"jobs", "failed"} {
		req := kmsg.DeleteTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}}
		resp, err := req.RequestWith(t.Context(), u)
		u.must(err)
		u.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
		n.Must(t, "restore", "--topic", topic, "--yes")
	}

	u = connect(t, "", n.KafkaAddr())
	u.must(u.alter(ofTopic, "failed", "max.message.bytes", "100000"))
	u.must(u.work(t.Context(), "workers", "jobs", after(1)))
	u.letters("failed", 1, 3)

	c.WaitHealthy()
	if _, err := n.HandBack(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	n.StopProxy(t)
	u = connect(t, "", n.Broker.Addr())
	u.rejectOne("4 left")

	letters := u.letters("failed", 1, 4)
	for i, want := range []string{"before", "adopted", "restored", "left"} {
		if !strings.Contains(letters[i], want) {
			t.Errorf("letter %d is %s, want the job %q", i, letters[i], want)
		}
	}
}

//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// TestAdviceBesideTheSixthRelease keeps node 1 on harness.SixthRelease, which sends messages and no findings. Today's command
// must give the same advice whether it asks a new node or that one.
func TestAdviceBesideTheSixthRelease(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: harness.OlderBinary(t, harness.SixthRelease)})
	old := c.Node(1)
	for _, n := range c.Others(1) {
		restartWith(n, t, harness.LockstepBinary(t))
		c.WaitHealthy()
	}

	oldWithNewCommand := *old
	oldWithNewCommand.Bin = harness.LockstepBinary(t)
	asked := []*harness.Node{c.Node(2), &oldWithNewCommand}

	old.Broker.Kill9(t)
	advises(t, asked, `cause: +(node 1 runs, but its broker does not|the broker of node 1 is down).*\n +next: +start Kafka there with its files`)
	c.RestartBrokerOf(old)
	c.WaitHealthy()

	c.Node(2).Must(t, "drain", "1")
	advises(t, asked, `warning: node 1 is drained.*\n +next: +.*exchange.*lockstep undrain 1`)
	c.Node(2).Must(t, "undrain", "1")

	stickADeadLetterOn(t, c, old)
	advises(t, asked, `warning: node 1: \d+ dead letters of share group .*\n +next: +create or correct the topic.*(dead-letters|queues).md`)
	for _, n := range asked {
		n.Must(t, "status", "--wait", "1m")
	}
}

// advises waits until status has one finding, and it matches.
func advises(t *testing.T, asked []*harness.Node, pattern string) {
	t.Helper()
	for _, n := range asked {
		harness.WaitFor(t, fmt.Sprint("the advice of node ", n.ID), 2*time.Minute, func(ctx context.Context) error {
			said, _ := n.CLI(ctx, "status") // it exits with 1 unless the cluster is healthy
			if !regexp.MustCompile(pattern).MatchString(said) || strings.Count(said, "\n  next:") != 1 {
				return errors.New(said)
			}
			return nil
		})
	}
}

// stickADeadLetterOn rejects records of a share group whose dead-letter topic does not exist, once n leads one of its partitions.
func stickADeadLetterOn(t *testing.T, c *harness.Cluster, n *harness.Node) {
	const topic, partitions = "jobs", 3
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	c.CreateTopic(n, topic, partitions)
	group := shares.New(t, c, check.NewLog(io.Discard, check.New(check.Need{})), topic)
	harness.WaitFor(t, "the group's config", time.Minute, func(ctx context.Context) error {
		return shares.Configure(ctx, n.KafkaAddr(), shares.Name, "errors.deadletterqueue.topic.name", "dlq.jbos")
	})
	for p := range int32(partitions) {
		if err := sendOne(ctx, c.Bootstrap(), kgo.Record{Topic: topic, Partition: p, Value: []byte("job")}); err != nil {
			t.Fatal(err)
		}
	}

	session := group.Session(n)
	defer session.Close()
	harness.WaitFor(t, "a job", 2*time.Minute, func(ctx context.Context) error {
		if err := session.Fetch(ctx, 1, shares.All(check.Reject)); err != nil || !session.Holds() {
			return errors.Join(err, errors.New("none yet"))
		}
		return nil
	})
	if err := session.Acknowledge(ctx, shares.All(check.Reject)); err != nil {
		t.Fatal(err)
	}
}

package main

import (
	"crypto/rand"
	"errors"
	"io"
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/internal/admin"
)

// A log that comes with others has the lines that its own stream has. A node leaves out what it could send only in part.
func TestSmallDigestsEqualTheStreamedOnes(t *testing.T) {
	c := startInCluster(t)
	c.awaitOutput(1, statusCommand, []string{"--verbose"}, 0, `  healthy  `, `transactions: on`)
	c.createTopic(1, "plain", 3)
	c.createTopic(1, "ledger", 1)
	producer := c.client(c.kafka(1))
	c.produce(producer, "plain", "small", 1, 3)
	for range 3 {
		large := &kgo.Record{Topic: "plain", Partition: 1, Value: make([]byte, 20<<10)}
		_, _ = rand.Read(large.Value) // it never fails
		c.must(producer.ProduceSync(c.ctx, large).FirstErr())
	}
	c.transact(1, "booked")
	c.identical()

	whole := []admin.DigestQuery{
		{Topic: "plain", To: math.MaxInt64},
		{Topic: "plain", To: 2, Records: true},
		{Topic: "plain", Partition: 1},
		{Topic: "plain", Partition: 1, To: 1},
		{Topic: "plain", Partition: 2, To: 5},
		{Topic: "ledger", To: math.MaxInt64},
	}
	batches := []int{3, 2, 0, 1, 0, 2}
	leftOut := []admin.DigestQuery{{Topic: "plain", Partition: 1, To: 3}, {Topic: "plain", Partition: 3}, {Topic: "unknown"}}

	addr := c.nodes[1].cfg.Admin.Listen
	client := admin.NewClient(nil)
	defer client.Close()
	got, err := client.SmallDigests(c.ctx, addr, slices.Concat(whole, leftOut))
	c.must(err)
	for i, q := range whole {
		if got[i] == nil {
			t.Fatalf("%+v is left out", q)
		}
		want, err := client.DigestBelow(c.ctx, addr, q.Topic, q.Partition, q.To, q.Records)
		c.must(err)
		lines := c.linesOf(got[i])
		if streamed := c.linesOf(want); got[i].LogDigest != want.LogDigest || !slices.Equal(lines, streamed) || len(lines) != batches[i] {
			t.Errorf("%+v: %+v with %+v, and streamed %+v with %+v", q, got[i].LogDigest, lines, want.LogDigest, streamed)
		}
	}
	for i, q := range leftOut {
		if d := got[len(whole)+i]; d != nil {
			t.Errorf("%+v is sent as %+v", q, d)
		}
	}

	if _, err := client.SmallDigests(c.ctx, addr, slices.Repeat(whole[:1], admin.MaxDigestQueries+1)); err == nil {
		t.Error("a request with too many logs is served")
	}
}

func (c *inCluster) linesOf(d *admin.Digest) (lines []admin.BatchDigest) {
	defer d.Close()
	for {
		line, err := d.Next()
		if errors.Is(err, io.EOF) {
			return lines
		}
		c.must(err)
		lines = append(lines, line)
	}
}

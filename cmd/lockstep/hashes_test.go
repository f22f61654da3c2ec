package main

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/fsm/partlog"
	"lockstep/internal/admin"
	"lockstep/kafkawire"
)

// Whoever can guess a batch finds neither its CRC nor the log's hash on the admin port.
func TestAdminPortShowsNoPlainHash(t *testing.T) {
	c := startInCluster(t)
	c.awaitCatalog(1)
	c.createTopic(1, "codes", 1)
	c.produce(c.client(c.kafka(1)), "codes", "secret", 1, 1)
	c.identical()
	addr, client := c.nodes[1].cfg.Admin.Listen, admin.NewClient(nil)
	defer client.Close()

	fetch, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	fetch.MaxBytes, part.PartitionMaxBytes = 1<<20, 1<<20
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "codes", Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	byName := kversion.Stable()
	byName.SetMaxKeyVersion(fetch.Key(), 12)
	resp, err := c.client(c.nodes[1].cfg.Broker.BootstrapServer, kgo.MaxVersions(byName)).SeedBrokers()[0].Request(c.ctx, fetch)
	if err != nil {
		t.Fatal(err)
	}
	b, _, err := kafkawire.ParseBatch(resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches)
	if err != nil {
		t.Fatal(err)
	}
	chain := fmt.Sprintf("%016x", partlog.Position{}.Advance(partlog.Of(b)).Hash)

	d, err := client.DigestBelow(c.ctx, addr, "codes", 0, math.MaxInt64, true)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	shown, err := d.Next()
	if err != nil || shown.Length != len(b) || shown.CRC == b.CRC() || shown.Hash == chain {
		t.Errorf("the digest is %+v, %v; the batch has CRC %d and hash %s", shown, err, b.CRC(), chain)
	}
	for _, path := range []string{"/partitions", "/status", "/", "/metrics", "/log", "/goroutines"} {
		raw, err := client.Raw(c.ctx, addr, path)
		if err != nil || strings.Contains(string(raw), chain) || strings.Contains(string(raw), "secret-0-0") {
			t.Errorf("%s: %v, or it shows the record or its hash", path, err)
		}
	}
}

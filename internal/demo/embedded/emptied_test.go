package embedded

import (
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestEmptiedLogKeepsItsOffsets(t *testing.T) {
	cfg := Config{Listen: "127.0.0.1:0", DataDir: t.TempDir(), Logger: hclog.NewNullLogger()}
	open := func() *Broker {
		b, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(b.Close)
		return b
	}

	b := open()
	createTopic(t, b.Addr(), "t")
	for end := int64(1); end <= 2; end++ {
		appendOnce(t, b.Addr(), "t", int32(end))
		if err := b.Cluster.DeleteRecords("t", 0, end); err != nil {
			t.Fatal(err)
		}

		for range 2 {
			b.Close()
			b = open()
			if p := b.Cluster.PartitionInfo("t", 0); p.LogStartOffset != end || p.HighWatermark != end {
				t.Fatalf("after a restart the log is from %d to %d, want both at %d", p.LogStartOffset, p.HighWatermark, end)
			}
		}
	}
}

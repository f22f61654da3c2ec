package server

import (
	"cmp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *fakeCluster) NowMs() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.peers.nowMs, time.Now().UnixMilli())
}

// A node whose clock is behind must not give records old timestamps: they would expire at once.
func TestRecordsGetTheClustersTime(t *testing.T) {
	f := newFixture(t, nil)
	c := f.dial()
	want := time.Now().AddDate(1, 0, 0).UnixMilli()
	f.cluster.mu.Lock()
	f.cluster.peers.nowMs = want
	f.cluster.mu.Unlock()
	f.createTopic("stamped", 1, map[string]string{"message.timestamp.type": "LogAppendTime"})
	p := do[*kmsg.ProduceResponse](c, 9, produceTo("stamped", 0, batchOf("a"))).Topics[0].Partitions[0]
	if p.ErrorCode != 0 || p.LogAppendTime != want {
		t.Errorf("error code %d, time %d; want %d", p.ErrorCode, p.LogAppendTime, want)
	}
}

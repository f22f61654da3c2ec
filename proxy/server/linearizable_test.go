package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// TestLinearizableReads: a leader that no majority confirms does not tell the log end offset.
// Records are served without a leadership check.
func TestLinearizableReads(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.LinearizableReads = true })
	f.createTopic("led", 1, nil)
	f.createTopic("lost", 1, nil)
	f.fill("led", 0, "a")
	f.fill("lost", 0, "a")
	ids := map[string]uint64{}
	for name, topic := range f.cluster.View().Topics.All() {
		ids[name] = topic.ID
	}
	f.cluster.mu.Lock()
	f.cluster.reads.deposed = map[uint64]bool{ids["lost"]: true}
	f.cluster.mu.Unlock()
	asked := func() (out []proxy.TopicPartition) {
		f.cluster.mu.Lock()
		defer f.cluster.mu.Unlock()
		out, f.cluster.reads.asked = f.cluster.reads.asked, nil
		return out
	}
	lost := kerr.NotLeaderForPartition.Code
	c := f.dial()

	for name, tc := range map[string]struct {
		led, lost         int64 // offsets to fetch at
		codeLed, codeLost int16
		asked             int
	}{
		"records":                 {0, 0, 0, 0, 0},
		"the end":                 {1, 1, 0, lost, 2},
		"the end of the lost one": {0, 1, 0, lost, 1},
		"beyond the end":          {0, 5, 0, lost, 1},
	} {
		got := fetched(do[*kmsg.FetchResponse](c, 11, fetchOf(0, fetchPart{name: "led", offset: tc.led}, fetchPart{name: "lost", offset: tc.lost})))
		if a, b := got[partitionKey{"led", 0}].ErrorCode, got[partitionKey{"lost", 0}].ErrorCode; a != tc.codeLed || b != tc.codeLost {
			t.Errorf("fetch of %s: codes %d and %d, want %d and %d", name, a, b, tc.codeLed, tc.codeLost)
		}
		if got := asked(); len(got) != tc.asked {
			t.Errorf("fetch of %s: asked about %v, want %d", name, got, tc.asked)
		}
	}

	for _, tc := range []struct {
		timestamp int64
		code      int16
		asked     int
	}{{-1, lost, 2}, {0, lost, 2}, {-2, 0, 0}} {
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID = -1
		for _, name := range []string{"led", "lost"} {
			rt := kmsg.NewListOffsetsRequestTopic()
			rt.Topic = name
			rp := kmsg.NewListOffsetsRequestTopicPartition()
			rp.Timestamp = tc.timestamp
			rt.Partitions = append(rt.Partitions, rp)
			req.Topics = append(req.Topics, rt)
		}
		for _, rt := range do[*kmsg.ListOffsetsResponse](c, 5, req).Topics {
			want := int16(0)
			if rt.Topic == "lost" {
				want = tc.code
			}
			if got := rt.Partitions[0].ErrorCode; got != want {
				t.Errorf("offset of %d in %s: code %d, want %d", tc.timestamp, rt.Topic, got, want)
			}
		}
		if got := asked(); len(got) != tc.asked {
			t.Errorf("offset of %d: asked about %v, want %d", tc.timestamp, got, tc.asked)
		}
	}
}

// A leader without a lease tells where the log ends only if a majority confirms it.
func TestLeaderWithoutALeaseAsks(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	for deposed, code := range map[bool]int16{true: kerr.NotLeaderForPartition.Code, false: 0} {
		f.cluster.behave(func() { f.cluster.reads.noLease, f.cluster.reads.deposed = true, map[uint64]bool{1: deposed} })
		for timestamp, want := range map[int64]int16{latestTimestamp: code, 0: code, earliestTimestamp: 0} {
			req := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders",
				Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp}}}}}
			if got := do[*kmsg.ListOffsetsResponse](f.dial(), 5, req).Topics[0].Partitions[0].ErrorCode; got != want {
				t.Errorf("deposed %v, timestamp %d: code %d, want %d", deposed, timestamp, got, want)
			}
		}
	}
}

// During a hand-over the successor may have acknowledged more. A consumer that is given the last
// records would take the old high watermark for the end, too.
func TestFetchWithoutALeaseAsks(t *testing.T) {
	for _, linearizable := range []bool{false, true} {
		f := newFixture(t, func(c *Config) { c.LinearizableReads = linearizable })
		f.createTopic("orders", 1, nil)
		f.fill("orders", 0, "a")
		c := f.dial()
		fetch := func(offset int64) kmsg.FetchResponseTopicPartition {
			return do[*kmsg.FetchResponse](c, 12, fetchOf(0, fetchPart{name: "orders", offset: offset})).Topics[0].Partitions[0]
		}
		p := fetch(0)
		f.cluster.behave(func() {
			if p.HighWatermark != 1 || len(f.cluster.reads.asked) > 0 {
				t.Errorf("with a lease: high watermark %d, asked about %v", p.HighWatermark, f.cluster.reads.asked)
			}
		})
		for deposed, want := range map[bool]int64{true: -1, false: 1} {
			f.cluster.behave(func() { f.cluster.reads.noLease, f.cluster.reads.deposed = true, map[uint64]bool{1: deposed} })
			for offset := range int64(2) {
				if p := fetch(offset); p.HighWatermark != want || deposed != (p.ErrorCode == kerr.NotLeaderForPartition.Code) {
					t.Errorf("linearizable %v, deposed %v, offset %d: code %d, high watermark %d", linearizable, deposed, offset, p.ErrorCode, p.HighWatermark)
				}
			}
		}
	}
}

package offsetslog_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/testkit/clustertest"
)

// A reader sees commits and deletions, a compacted log from its start, and everything again from the next coordinator,
// deletions included.
func TestReaderFollowsTheOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.LevelIs(r.Members[1], fsm.FeatureLevel)
		topic, began := r.Create(r.Members[1], "orders", 1), time.Now().UnixMilli()
		commit := func(group string, offset int64) {
			r.Commit(group, consumers.OffsetToCommit{TP: fsm.TP(topic.At(0)), Offset: offset})
			<-time.After(time.Second)
		}
		var next int64
		reads := func(from int64, maxBytes int, want string) {
			t.Helper()
			m, _ := r.Coordinator()
			raw, _, code := m.Cluster.OffsetsLog().Read(r.Ctx(), from, maxBytes, time.Second)
			p, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: from}, &kmsg.FetchResponseTopicPartition{RecordBatches: raw}, nil, nil)
			got := ""
			for _, record := range p.Records {
				k, v := kmsg.OffsetCommitKey{}, kmsg.OffsetCommitValue{Offset: -1}
				if g := new(kmsg.GroupMetadataKey); g.ReadFrom(record.Key) == nil && g.Version == 2 && record.Value == nil {
					got, next = got+"no "+g.Group+" ", record.Offset+1
					continue
				}
				if k.ReadFrom(record.Key) != nil || k.Topic != "orders" ||
					record.Value != nil && (v.ReadFrom(record.Value) != nil || v.CommitTimestamp < began || v.CommitTimestamp > time.Now().UnixMilli()) {
					t.Errorf("%+v: %+v", k, v)
				}
				got, next = got+fmt.Sprintf("%s=%d ", k.Group, v.Offset), record.Offset+1
			}
			if got != want || code != 0 || p.Err != nil || maxBytes > 1 && m.Cluster.OffsetsLog().End() != next {
				t.Fatalf("from %d: %q, code %d, %v; want %q", from, got, code, p.Err, want)
			}
		}
		reads(0, 1000, "")
		commit("a", 1)
		commit("b", 2)
		commit("c", 3)
		reads(0, 1, "a=1 ")
		reads(next, 1000, "b=2 c=3 ")
		commit("b", 4)
		reads(next, 1000, "b=4 ")
		_, c := r.Coordinator()
		c.Delete("c", func(int16) {})
		reads(next, 1000, "no c c=-1 ")
		reads(0, 1000, "a=1 b=4 no c c=-1 ")
		if _, _, code := r.Members[1].Cluster.OffsetsLog().Read(r.Ctx(), next+1, 1000, 0); code != kerr.OffsetOutOfRange.Code {
			t.Errorf("beyond the end: code %d", code)
		}
		deleted := make(chan int16, 1)
		c.Delete("a", func(code int16) { deleted <- code }) // the reader is away
		<-deleted
		r.Stop(1)
		reads(next, 1000, "b=4 no c c=-1 no a a=-1 ")
		commit("c", 5)
		reads(0, 1000, "b=4 no a a=-1 c=5 ")
	})
}

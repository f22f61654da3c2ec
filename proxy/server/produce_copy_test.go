package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

func TestOnlyThePartitionThatAwaitsACopyIsRefused(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("restored", 2, nil)
	f.cluster.update(func(v *proxy.View) {
		topic := *v.Topics.Named("restored")
		topic.Partitions = []proxy.Partition{{Leader: 1, AwaitsCopy: true}, {Leader: 1}}
		v.Topics.Put(&topic)
	})

	c := f.dial()
	for partition, want := range []int16{kerr.NotEnoughReplicas.Code, 0} {
		for _, acks := range []int16{-1, 1} {
			req := produceTo("restored", int32(partition), batchOf("a"))
			req.Acks = acks
			if got := do[*kmsg.ProduceResponse](c, 9, req).Topics[0].Partitions[0].ErrorCode; got != want {
				t.Errorf("partition %d, acks %d: code %d, want %d", partition, acks, got, want)
			}
		}
	}
}

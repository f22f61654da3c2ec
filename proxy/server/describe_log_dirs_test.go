package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestDescribeLogDirs: the broker's sizes of the cluster's topics are passed on, in every version,
// and those of no other topics.
func TestDescribeLogDirs(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.answer(kmsg.DescribeLogDirs, func(req kmsg.Request) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
		dir := kmsg.NewDescribeLogDirsResponseDir()
		dir.Dir, dir.TotalBytes, dir.UsableBytes = "/data", 100, 60
		for _, name := range []string{"__consumer_offsets", "orders", "foreign"} {
			topic, p := kmsg.NewDescribeLogDirsResponseDirTopic(), kmsg.NewDescribeLogDirsResponseDirTopicPartition()
			p.Size = 40
			topic.Topic, topic.Partitions = name, append(topic.Partitions, p)
			dir.Topics = append(dir.Topics, topic)
		}
		resp.Dirs = append(resp.Dirs, dir)
		return resp
	})
	c := f.dial()
	for version := int16(1); version <= 5; version++ {
		resp := do[*kmsg.DescribeLogDirsResponse](c, version, kmsg.NewPtrDescribeLogDirsRequest())
		if len(resp.Dirs) != 1 || resp.Dirs[0].Dir != "/data" || version >= 4 && resp.Dirs[0].UsableBytes != 60 {
			t.Fatalf("v%d: %+v", version, resp)
		}
		if topics := resp.Dirs[0].Topics; len(topics) != 1 || topics[0].Topic != "orders" || topics[0].Partitions[0].Size != 40 {
			t.Errorf("v%d: %+v", version, topics)
		}
	}
	f.broker.Close()
	c.send(kmsg.NewPtrDescribeLogDirsRequest())
	c.closed()
}

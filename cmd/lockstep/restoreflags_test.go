package main

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/configs"
	"lockstep/internal/backup/restore"
)

func TestCompactRestore(t *testing.T) {
	c := startBackedUp(t, func(*configs.Config) {})
	c.createTopic(1, "log", 1)
	client := c.client(c.kafka(1))
	var values []string
	for i, key := range "abaaaaaaca" {
		values = append(values, fmt.Sprint(i, strings.Repeat("x", 200)))
		if err := client.ProduceSync(c.ctx, &kgo.Record{Topic: "log", Key: []byte{byte(key)}, Value: []byte(values[i])}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if i%5 == 4 {
			c.point()
		}
	}
	if got := c.plan(restore.Request{Topic: "log", As: "unused", Compact: true}).Topics[0]; got.Compact {
		t.Errorf("a topic that is not compacted: %+v", got)
	}
	p := c.plan(restore.Request{Topic: "log", As: "back", Compact: true, Config: map[string]string{"cleanup.policy": "compact"}})
	if want := int64(3 * 200); p.Bytes < want || p.Bytes > 2*want {
		t.Errorf("the plan has %d bytes for three records", p.Bytes)
	}
	c.beginHalf(p)()
	c.finish(p)
	c.led(1, "back")
	consumer := c.client(c.kafka(1), kgo.ConsumeTopics("back"))
	got := make(map[int64]string)
	for got[9] == "" && c.ctx.Err() == nil {
		consumer.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) { got[r.Offset] = string(r.Value) })
	}
	if want := (map[int64]string{1: values[1], 8: values[8], 9: values[9]}); !maps.Equal(got, want) {
		t.Errorf("%.8v, want %.8v", got, want)
	}
}

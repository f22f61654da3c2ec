package deadletter

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// cluster has topics of two partitions, and checks batches as a node does.
type cluster struct {
	settings map[string]string
	topics   map[string]map[string]string
	limits   kafkawire.Limits
	stored   [2][]kafkawire.Record
}

func (c *cluster) BrokerSettings() (map[string]string, bool) { return c.settings, c.settings != nil }

func (c *cluster) Topic(name string) *proxy.Topic {
	if c.topics[name] == nil {
		return nil
	}
	return &proxy.Topic{Config: c.topics[name], Partitions: make([]proxy.Partition, 2)}
}

func (c *cluster) CreateTopic(_ context.Context, name string, config map[string]string) error {
	c.topics[name] = config
	return nil
}

func (c *cluster) Produce(_ context.Context, _ string, partition int32, batch []byte) error {
	if _, refused := kafkawire.CheckProduce(batch, c.limits); refused != nil {
		return kerr.ErrorForCode(refused.Code)
	}
	return kafkawire.VisitRecords(batch, 1<<30, func(r kafkawire.Record) bool {
		c.stored[partition] = append(c.stored[partition], r)
		return true
	})
}

func TestWhereDeadLettersMayGo(t *testing.T) {
	usual := map[string]string{}
	creates := map[string]string{groupconfig.DeadLetterAutoCreate: "true"}
	anywhere := map[string]string{groupconfig.DeadLetterAutoCreate: "true", groupconfig.DeadLetterPrefix: ""}
	enabled := map[string]string{kafkaconfig.DeadLetterEnable: "true"}

	for _, tc := range []struct {
		name     string
		settings map[string]string
		refusal  string
	}{
		{"dlq.open", usual, ""},
		{"dlq.open", nil, "has not reported"},
		{"dlq.closed", creates, "does not allow"},
		{"dlq.new", usual, "is no topic"},
		{"dlq.new", creates, ""},
		{"new", creates, "does not start with"},
		{"orders", usual, "does not start with"},
		{"orders", anywhere, ""},
		{"__own", anywhere, "no topic can have"},
		{kafkawire.ScratchTopic, anywhere, "no topic can have"},
		{"dlq.a\nb", creates, `"dlq.a\nb"`},
	} {
		c := &cluster{settings: tc.settings, topics: map[string]map[string]string{"dlq.open": enabled, "dlq.closed": {}, "orders": enabled}}
		_, err := Open(t.Context(), c, tc.name)
		if (err == nil) != (tc.refusal == "") || !strings.Contains(fmt.Sprint(err), tc.refusal) || err != nil && len(c.topics) > 3 {
			t.Errorf("%q with %v: %v, and %d topics", tc.name, tc.settings, err, len(c.topics))
		}
	}
}

func TestDeadLettersWithinTheTopicsLimits(t *testing.T) {
	for _, tc := range []struct {
		limits kafkawire.Limits
		sizes  []int
		advice string
	}{
		{kafkawire.Limits{}, []int{500, 900, 501, 502}, ""},
		{kafkawire.Limits{MaxBatchBytes: 1000}, []int{500, 0, 501, 502}, ""},
		{kafkawire.Limits{MaxBatchBytes: 1000, Compacted: true}, []int{500, 0, 501}, "not compacted"},
		{kafkawire.Limits{MaxBatchBytes: 100}, nil, "raise its max.message.bytes"},
	} {
		var letters []Letter
		for _, size := range []int{500, 900, 501, 502} {
			letters = append(letters, Letter{Copied: true, Key: []byte{}, Value: make([]byte, size)})
		}
		letters[3].Key = nil

		c := &cluster{limits: tc.limits}
		topic := Topic{cluster: c, partitions: 2, compacted: tc.limits.Compacted}
		written, err := topic.Write(t.Context(), Source{"g", "jobs", 3}, letters, 1)

		var sizes []int
		for _, r := range c.stored[1] {
			sizes = append(sizes, len(r.Value))
		}
		if written != len(sizes) || !slices.Equal(sizes, tc.sizes) || (err == nil) != (tc.advice == "") || !strings.Contains(fmt.Sprint(err), tc.advice) {
			t.Errorf("want %v: wrote %d of sizes %v: %v", tc.sizes, written, sizes, err)
		}
	}
}

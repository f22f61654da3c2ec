package node

import (
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/kafkaconfig/synonyms"
)

func TestBatchLimitIsWhatEveryNodeAndBrokerCarries(t *testing.T) {
	const unset, kafka = "raft.max_entry_bytes=0", "104857600"

	for _, c := range []struct {
		set     string
		request string // of the second broker
		bytes   configs.Size
		advice  string
	}{
		{unset, kafka, 30 * configs.MiB, "raft.max_entry_bytes cannot be higher"},
		{unset, "", 8 * configs.MiB, "if the broker of node 2"},
		{unset, "16777216", 15 * configs.MiB, "socket.request.max.bytes on the broker of node 2"},
		{"raft.max_entry_bytes=12MiB", "", 12 * configs.MiB, "raise raft.max_entry_bytes"},
		{"limits.max_frame_bytes=4MiB", kafka, 4092 * configs.KiB, "raise limits.max_frame_bytes"},
	} {
		cfg, err := configs.Read("", []string{c.set}, nil)
		if err != nil {
			t.Fatal(err)
		}

		brokers := map[int32]map[string]string{1: {synonyms.RequestBytes: kafka}, 2: {synonyms.RequestBytes: c.request}}
		if got := clusterBatchLimit(cfg, brokers); got.bytes != c.bytes || !strings.Contains(got.advice, c.advice) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

func TestTopicsThatAllowMoreThanTheNodesAreNamed(t *testing.T) {
	c := fsm.NewGroup(fsm.CatalogGroup).Catalog
	c.PutTopic(&fsm.CatalogTopic{ID: 1, Name: "fits", Config: map[string]string{"max.message.bytes": "100"}})
	c.PutTopic(&fsm.CatalogTopic{ID: 2, Name: "large", Config: map[string]string{"max.message.bytes": "101"}})
	c.PutTopic(&fsm.CatalogTopic{ID: 3, Name: "plain"})
	var large largeTopics
	expect := func(byDefault, want string) {
		t.Helper()
		if got := large.warnings(c, batchLimit{100, "do this"}, byDefault); len(got) != 1 || !strings.Contains(got[0].String(), want) {
			t.Errorf("with a default of %s: %q, want %q", byDefault, got, want)
		}
	}

	expect("100", "topic large allows them; do this")
	expect("101", "topic large and 1 more")
	c.PutTopic(&fsm.CatalogTopic{ID: 4, Name: "added"})
	expect("101", "topic added and 2 more")
	c.RemoveTopic(4)
	c.RemoveTopic(2)
	expect("101", "topic plain allows them")
	if got := large.warnings(c, batchLimit{bytes: 101}, "101"); got != nil {
		t.Errorf("all fit: %q", got)
	}
}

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
	topics := map[uint64]*fsm.CatalogTopic{
		1: {Name: "fits", Config: map[string]string{"max.message.bytes": "100"}},
		2: {Name: "large", Config: map[string]string{"max.message.bytes": "101"}},
		3: {Name: "plain"},
	}

	for byDefault, want := range map[string]string{"100": "topic large allows them; do this", "101": "topic large and 1 more"} {
		if got := (batchLimit{100, "do this"}).warnings(topics, byDefault); len(got) != 1 || !strings.Contains(got[0].String(), want) {
			t.Errorf("with a default of %s: %q", byDefault, got)
		}
	}
	if got := (batchLimit{bytes: 101}).warnings(topics, "101"); got != nil {
		t.Errorf("all fit: %q", got)
	}
}

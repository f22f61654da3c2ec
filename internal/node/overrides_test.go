package node

import (
	"maps"
	"testing"
	"time"

	"lockstep/configs"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/proxy"
)

func shown(all map[string]proxy.Override) map[string]string {
	out := make(map[string]string)
	for name, o := range all {
		if out[name] = "null"; o.Value != nil {
			out[name] = *o.Value
		}
	}
	return out
}

func TestOtherBrokersSettingsAreDescribed(t *testing.T) {
	own := map[string]string{"retention.ms": "3600000", "num.partitions": "2", "segment.ms": "5", synonyms.GroupMaxSize: "10"}
	s := &topicdefaults.State{DeletionDisabled: true, Own: own, Nodes: map[int32]map[string]string{1: own, 2: {synonyms.GroupMaxSize: "20"}},
		Merged: map[string]string{"retention.ms": "5400000", "num.partitions": "3", "segment.ms": "5", synonyms.GroupMaxSize: "30"}}
	want := map[string]string{"log.retention.ms": "5400000", "log.retention.minutes": "90", "log.retention.hours": "null",
		"num.partitions": "3", synonyms.GroupMaxSize: "20", "delete.topic.enable": "false"}
	if got := shown(othersSettings(s, 2)); !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestTheNodesSettingsAreDescribed(t *testing.T) {
	cfg := configs.Default()
	cfg.Node.ID, cfg.Groups.OffsetsRetention = 2, 2*time.Hour
	cfg.Topics.RetentionCheckInterval = time.Second
	cfg.Listeners = []configs.Listener{{Name: "INSIDE", Host: "a", Port: 1}, {Name: "SASL_SSL", Host: "b", Port: 2}}
	got := shown(fixedSettings(cfg.Resolve()))
	for name, want := range map[string]string{
		"node.id": "2", "broker.rack": "null", "controller.quorum.voters": "null", "auto.create.topics.enable": "true",
		"advertised.listeners": "INSIDE://a:1,SASL_SSL://b:2", "listener.security.protocol.map": "INSIDE:PLAINTEXT,SASL_SSL:SASL_SSL",
		synonyms.RetentionCheckInterval: "1000",
		"offsets.retention.minutes":     "120", "socket.request.max.bytes": "104857600", "producer.id.expiration.ms": "86400000",
	} {
		if got[name] != want {
			t.Errorf("%s is %q, want %q", name, got[name], want)
		}
	}
}

package setup

import (
	"testing"

	"lockstep/internal/ops/kafkaconf"
)

func TestNewBrokersAreTheirOwnControllers(t *testing.T) {
	s := newSite(t, "broker.id=7\nlisteners=PLAINTEXT://:9092,SSH://:9093\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSH:PLAINTEXT\n"+
		"zookeeper.connect=localhost:2181\nnum.partitions=4\n").create()
	for id := int32(1); id <= 3; id++ {
		got := must(kafkaconf.Read(s.file(id, freshFile)))
		for key, want := range map[string]string{"process.roles": "broker,controller", "controller.quorum.voters": "1@127.0.0.1:9094", "num.partitions": "4",
			"listeners": "PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:9094", "zookeeper.connect": "", "broker.id": ""} {
			if got[key] != want {
				t.Errorf("node %d: %s is %q, want %q", id, key, got[key], want)
			}
		}
	}
}

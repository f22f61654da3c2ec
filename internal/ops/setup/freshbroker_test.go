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

func TestNewBrokersKeepOffThePortsOfTheOldQuorum(t *testing.T) {
	const separate = "process.roles=broker\nnode.id=2\nlisteners=PLAINTEXT://:9092\ncontroller.listener.names=C\n"
	for settings, want := range map[string]string{
		separate + "controller.quorum.voters=1@localhost:9093,3@[::1]:9094":   "PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:9095",
		separate + "controller.quorum.bootstrap.servers=localhost:9093":       "PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:9094",
		separate + "controller.quorum.voters=1@localhost:19092":               "PLAINTEXT://127.0.0.1:19093,CONTROLLER://127.0.0.1:9093",
		"listeners=PLAINTEXT://:9092\nzookeeper.connect=a,localhost:9093/b,c": "PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:9094",
		// The old broker's own controller stops with it.
		"process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,C://:9093\ncontroller.listener.names=C\n" +
			"controller.quorum.voters=1@localhost:9093": "PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:9093",
	} {
		s := newSite(t, settings+"\n").create()
		if got := must(kafkaconf.Read(s.file(1, freshFile)))[kafkaconf.KeyListeners]; got != want {
			t.Errorf("the listeners are %s, want %s, for\n%s", got, want, settings)
		}
	}
}

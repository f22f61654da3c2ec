package apply

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
)

// setConfig commits new settings of a topic in groups.
func (w *world) setConfig(topic, revision uint64, config map[string]string, groups ...uint32) {
	w.t.Helper()
	w.level++
	for _, g := range groups {
		w.commit(g, fsm.Control(fsm.KindConfig, fsm.Config{CatalogIndex: w.level, Topic: topic, Name: w.names[topic], Revision: revision, Config: config}))
	}
}

// brokerSays waits until the broker has a setting of topic a.
func (w *world) brokerSays(name, value string) {
	w.t.Helper()
	w.await(name+"="+value+" on the broker", func() bool {
		got, err := w.local.TopicConfig(w.t.Context(), "a")
		return err == nil && got[name] == value
	})
}

// Changed settings reach the broker as soon as it is reachable, and stay.
func TestConfigReachesTheBroker(t *testing.T) {
	w := oldTopic(t)
	w.setConfig(1, 1, map[string]string{"delete.retention.ms": "1000000", "segment.ms": "7000"}, 1, 2)
	w.brokerSays("delete.retention.ms", "1000000")
	w.brokerSays("segment.ms", "7000")

	// The broker is down during the change, the applier runs.
	w.broker.stop()
	w.setConfig(1, 2, map[string]string{"delete.retention.ms": "2000000"}, 1)
	w.broker.start()
	w.brokerSays("delete.retention.ms", "2000000")
	w.await("segment.ms is the default again", func() bool {
		got, err := w.local.TopicConfig(t.Context(), "a")
		return err == nil && got["segment.ms"] != "7000"
	})
	w.setConfig(1, 2, map[string]string{"delete.retention.ms": "2000000"}, 2) // the other group, later
	w.settled()

	// The broker is down, and the applier restarts.
	w.broker.stop()
	w.setConfig(1, 3, map[string]string{"delete.retention.ms": "3000000"}, 1, 2)
	w.stop()
	w.broker.start()
	w.start()
	w.brokerSays("delete.retention.ms", "3000000")

	// The checkpoint is after the entry, and the broker got other settings meanwhile.
	w.stop()
	for _, l := range w.logs {
		l.snapshot(t)
	}
	if err := w.local.ConfigureTopic(t.Context(), "a", map[string]string{"delete.retention.ms": "5"}); err != nil {
		t.Fatal(err)
	}
	w.start()
	w.brokerSays("delete.retention.ms", "3000000")

	// One group opens more partitions before the other reads the new settings.
	w.open(1, 1, "a", 3)
	w.setConfig(1, 4, map[string]string{"delete.retention.ms": "4000000"}, 2)
	w.brokerSays("delete.retention.ms", "4000000")
	w.send(tpA, 3)
	w.settled()
}

// An operator's direct change is undone, even if the settings never changed through Lockstep.
func TestConfigOfANewTopic(t *testing.T) {
	w := oldTopic(t)
	if err := w.local.AlterConfig(t.Context(), kmsg.ConfigResourceTypeTopic, "a", map[string]*string{"compression.type": new("gzip")}); err != nil {
		t.Fatal(err)
	}
	w.brokerSays("compression.type", "gzip")
	w.stop()
	w.start()
	w.brokerSays("compression.type", "producer")
	w.settled()
}

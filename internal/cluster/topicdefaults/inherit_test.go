package topicdefaults

import (
	"maps"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
)

func TestTimestampsOfAnEarlierKafkaOutliveIt(t *testing.T) {
	const after, hour = "message.timestamp.after.max.ms", "3600000"
	earlier := func(value string) map[string]string {
		return map[string]string{after: value, synonyms.BeforeKafka4: "true"}
	}
	fresh, set := map[string]string{after: hour, synonyms.Unset: after}, map[string]string{after: hour}
	d := New(Config{})
	d.kept = fsm.Defaults{}
	for _, step := range []struct {
		what    string
		brokers []map[string]string
		cluster string // set through a node
		want    string
	}{
		{"Kafka 4 alone", []map[string]string{fresh, fresh}, "", hour},
		{"a limit is set on one", []map[string]string{{after: "5"}, fresh}, "", hour},
		{"an earlier one with a limit", []map[string]string{earlier("5"), fresh}, "", "5"},
		{"and without", []map[string]string{earlier(synonyms.NoLimit), fresh}, "", synonyms.NoLimit},
		{"a limit for the cluster", []map[string]string{earlier("7"), fresh}, "7", "7"},
		{"exchanged, and that limit deleted", []map[string]string{fresh, fresh}, "", synonyms.NoLimit},
		{"Kafka 4's limit in all files", []map[string]string{set, set}, "", hour},
		{"and taken out again", []map[string]string{fresh, fresh}, "", synonyms.NoLimit},
	} {
		d.nodes[1], d.nodes[2], d.kept.Set = step.brokers[0], step.brokers[1], nil
		if step.cluster != "" {
			d.kept.Set = map[string]string{"log." + after: step.cluster}
		}
		d.kept = d.knowledge([]int32{1, 2}, []int32{1, 2}).next()
		k := d.knowledge([]int32{1, 2}, []int32{1, 2})
		if all, _ := k.defaults(); len(all) != 1 || all[after] != step.want {
			t.Errorf("%s: %v, want %s", step.what, all, step.want)
		}
	}
	if found := Differences(map[int32]map[string]string{1: earlier(synonyms.NoLimit), 2: fresh}); len(found) > 0 {
		t.Errorf("the doctor would warn of %+v", found)
	}
	if replicable("log." + kafkaconfig.TimestampDifferenceMaxMs) {
		t.Error("Kafka 4 would get a setting that it lacks")
	}
}

func TestAnUnknownRetentionDeletesNothing(t *testing.T) {
	const name, week = "retention.ms", "604800000"
	unknown, kafka := map[string]string{name: week, synonyms.RetentionUnknown: "true"}, map[string]string{name: week}
	for what, c := range map[string]struct {
		nodes map[int32]map[string]string
		kept  fsm.Defaults
		want  string
	}{
		"alone":                      {map[int32]map[string]string{1: unknown}, fsm.Defaults{}, "-1"},
		"beside two Kafkas":          {map[int32]map[string]string{1: unknown, 2: kafka, 3: kafka}, fsm.Defaults{InForce: map[string]string{name: "-1"}}, "-1"},
		"in a cluster that has one":  {map[int32]map[string]string{1: unknown}, fsm.Defaults{InForce: map[string]string{name: "5"}}, "5"},
		"when the operator sets one": {map[int32]map[string]string{1: unknown}, edited(fsm.Defaults{}, broker.SettingsChange{Settings: missingEdits(map[string]string{"log." + name: "7"}, nil)}), "7"},
	} {
		d := New(Config{})
		d.nodes, d.kept = c.nodes, c.kept
		ids := slices.Collect(maps.Keys(c.nodes))
		for _, id := range ids {
			d.reports[id] = &report{}
		}
		d.kept = d.knowledge(ids, ids).next()
		if all, _ := d.knowledge(ids, ids).defaults(); all[name] != c.want {
			t.Errorf("%s: %v, want %s", what, all, c.want)
		}
	}
}

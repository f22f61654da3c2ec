package topicdefaults

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// knowing returns what is known of three brokers with one setting. "": the broker is unknown.
func knowing(kept fsm.Defaults, name string, values ...string) knowledge {
	k := knowledge{kept: kept, brokers: []int32{1, 2, 3}, nodes: map[int32]map[string]string{}, reports: map[int32]*report{}}
	for i, value := range values {
		if id := int32(i + 1); value != "" {
			k.nodes[id], k.reports[id] = map[string]string{name: value}, &report{Revision: kept.Revision}
		}
	}
	return k
}

func TestOnlyAMajorityDeletesMore(t *testing.T) {
	for _, tc := range []struct {
		name, was string
		values    []string
		want      string
	}{
		{"retention.ms", "-1", []string{"5"}, "-1"},
		{"retention.ms", "-1", []string{"5", "6"}, "6"},
		{"retention.ms", "9", []string{"5", "5", "9"}, "9"},
		{"retention.ms", "5", []string{"9"}, "9"},
		{"retention.ms", "5", nil, "5"},
		{"retention.bytes", "-1", []string{"5"}, "-1"},
		{"delete.retention.ms", "9", []string{"5"}, "9"},
		{"cleanup.policy", "compact", []string{"delete"}, ""},
		{"cleanup.policy", "compact", []string{"compact,delete"}, "compact"},
		{"cleanup.policy", "compact", []string{"delete", "delete"}, "delete"},
	} {
		k := knowing(fsm.Defaults{Revision: 4, InForce: map[string]string{tc.name: tc.was}}, tc.name, tc.values...)
		k.kept = k.next()
		if all, _ := k.defaults(); k.kept.InForce[tc.name] != tc.want || all[tc.name] != tc.want {
			t.Errorf("%+v: %q is recorded, and topics have %q", tc, k.kept.InForce[tc.name], all[tc.name])
		}
	}
	k := knowing(fsm.Defaults{Revision: 4, InForce: map[string]string{"retention.ms": "9"}}, "retention.ms", "5", "5", "5")
	k.reports[2], k.reports[3].Revision = nil, 3
	if got := k.next().InForce["retention.ms"]; got != "9" {
		t.Errorf("by hearsay and an old answer: %s", got)
	}
}

// A value is taken over only if no topic changes by it.
func TestTakeOver(t *testing.T) {
	for _, tc := range []struct {
		values, dynamic []string
		want            string
	}{
		{[]string{"5", "5", "5"}, []string{"5", "5", "5"}, "5"},
		{[]string{"7", "7", "-1"}, []string{"", "", "-1"}, "-1"},
		{[]string{"5", "5", "7"}, []string{"5", "5", ""}, ""},
		{[]string{"5", "5", "7"}, []string{"5", "5", "5"}, "5"}, // one broker has a value for itself
		{[]string{"5", "5", ""}, []string{"5", "5"}, ""},
	} {
		k := knowing(fsm.Defaults{}, "retention.ms", tc.values...)
		for i, value := range tc.dynamic {
			if value != "" {
				k.reports[int32(i+1)].Dynamic = map[string]string{retention: value}
			}
		}
		before, _ := k.defaults()
		k.kept = k.next()
		k.kept.InForce = nil // it would hide a change until the next record
		if after, _ := k.defaults(); k.kept.Set[retention] != tc.want || !maps.Equal(before, after) {
			t.Errorf("%+v: %+v; topics had %v and have %v", tc, k.kept, before, after)
		}
	}
}

func TestEdited(t *testing.T) {
	const policy = "log.cleanup.policy"
	d := fsm.Defaults{Set: map[string]string{retention: "-1"}, InForce: map[string]string{"retention.ms": "-1"}}
	for _, step := range []struct {
		op          kmsg.IncrementalAlterConfigOp
		value, want string
	}{{kmsg.IncrementalAlterConfigOpAppend, "compact", "delete,compact"}, {kmsg.IncrementalAlterConfigOpAppend, "compact", "delete,compact"},
		{kmsg.IncrementalAlterConfigOpSubtract, "delete", "compact"}} {
		d = edited(d, broker.SettingsChange{Settings: []broker.SettingEdit{{Name: policy, Op: step.op, Value: &step.value}}})
		if d.Set[policy] != step.want || d.InForce["cleanup.policy"] != step.want || d.Set[retention] != "-1" {
			t.Errorf("after %+v: %+v", step, d)
		}
	}
	if d = edited(d, broker.SettingsChange{Replace: true}); len(d.Set) != 0 || d.InForce["retention.ms"] != "-1" {
		t.Errorf("after a reset: %+v", d)
	}
}

func TestEmptyDeadLetterPrefixHoldsWithOlderBrokers(t *testing.T) {
	const prefix = "errors.deadletterqueue.topic.name.prefix"
	all, _ := knowing(fsm.Defaults{Set: map[string]string{prefix: ""}}, "retention.ms", "5", "5", "5").defaults()
	if value, set := all[prefix]; !set || value != "" {
		t.Errorf("the defaults are %v", all)
	}
}

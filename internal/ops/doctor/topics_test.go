package doctor

import (
	"context"
	"errors"
	"testing"

	"lockstep/internal/adopt"
)

func findTopics(t *testing.T, p fakeBroker, list *Topics, err error) []Finding {
	t.Helper()
	return runChecks(t.Context(), topicChecks(p, func(context.Context) (*Topics, error) { return list, err }, 8<<20))
}

// Topics from before Lockstep are reported by broker, and conflicts by topic.
func TestTopics(t *testing.T) {
	t.Parallel()
	has(t, findTopics(t, fakeBroker{}, &Topics{AskedOnlyLocal: true}, nil), OK, "no broker that was asked")
	has(t, findTopics(t, fakeBroker{}, nil, errors.New("refused")), Unknown, "refused")
	many := &Topics{BrokerErrors: map[string]string{"node 3": "refused"}, UnmanagedTopics: []UnmanagedTopic{
		{Topic: "a", OffsetCounts: map[string]int64{"node 1": 5}},
		{Topic: "b", OffsetCounts: map[string]int64{"node 1": 7, "node 2": 7}},
		{Topic: "c", OffsetCounts: map[string]int64{"node 1": 1, "node 2": 9}, State: adopt.CopyConflict},
		{Topic: "d", OffsetCounts: map[string]int64{"node 2": 9}, State: adopt.CopyAside},
	}}
	found := findTopics(t, fakeBroker{}, many, nil)
	has(t, found, Warning, "the broker of node 1 holds 3 topics from before lockstep, 13 records: a, b, c")
	has(t, found, Warning, "the broker of node 2 holds 2 topics from before lockstep, 16 records: b, c")
	has(t, found, Warning, "topic c is in conflict: the brokers of node 1 and node 2")
	has(t, found, Warning, "the broker of node 2 has a topic d that differs")
	has(t, found, Unknown, "node 3 cannot be queried")
	many.AskedOnlyLocal = true
	has(t, findTopics(t, fakeBroker{}, many, nil), Unknown, "whether other brokers hold")
	has(t, findTopics(t, fakeBroker{}, &Topics{UnclassifiedCount: 1}, nil), Unknown, "only a running node knows")
	has(t, findTopics(t, fakeBroker{}, &Topics{UnmanagedTopics: foreignTopics("a", "b", "c", "d", "e", "f", "g")}, nil), Warning, "a, b, c, d, e and 2 more")
}

func foreignTopics(names ...string) (out []UnmanagedTopic) {
	for _, name := range names {
		out = append(out, UnmanagedTopic{Topic: name, OffsetCounts: map[string]int64{"node 1": 1}})
	}
	return out
}

// Settings that make a broker rewrite or refuse committed batches are errors in Lockstep's topics. In other topics they are not,
// because adoption corrects them.
func TestTopicSettings(t *testing.T) {
	t.Parallel()
	for name, value := range map[string]string{"compression.type": "gzip", "message.timestamp.type": "LogAppendTime", "max.message.bytes": "1048588",
		"segment.bytes": "1048576", "min.insync.replicas": "2", "message.timestamp.before.max.ms": "3600000", "message.timestamp.after.max.ms": "3600000"} {
		p := fakeBroker{topics: map[string]map[string]string{"t": {name: value}, "u": {name: value}, "elsewhere": {name: value}}}
		has(t, findTopics(t, p, &Topics{ManagedNames: []string{"t", "u"}}, nil), Error, name+" is "+value+" in 2 topics that lockstep manages: t, u")
		before := &Topics{UnmanagedTopics: append(foreignTopics("t"), UnmanagedTopic{Topic: "elsewhere", OffsetCounts: map[string]int64{"node 2": 1}})}
		found := findTopics(t, p, before, nil)
		if HasErrors(found) {
			t.Errorf("%s of a topic that is not lockstep's yet: %+v", name, found)
		}
	}
	well := fakeBroker{topics: map[string]map[string]string{"t": {"compression.type": "producer", "message.timestamp.type": "CreateTime", "max.message.bytes": "2147483647",
		"segment.bytes": "1073741824", "min.insync.replicas": "1", "message.timestamp.before.max.ms": "9223372036854775807", "message.timestamp.after.max.ms": "9223372036854775807"}}}
	for _, f := range findTopics(t, well, &Topics{ManagedNames: []string{"t"}}, nil) {
		if f.Severity != OK {
			t.Errorf("unexpected finding: %+v", f)
		}
	}
	offsets := fakeBroker{topics: map[string]map[string]string{offsetsTopic: {"min.insync.replicas": "2"}}}
	has(t, findTopics(t, offsets, &Topics{}, nil), Error, "min.insync.replicas of __consumer_offsets is 2")
}

// The doctor does not advise to adopt what was deleted.
func TestDeletedTopicIsNotOfferedForAdoption(t *testing.T) {
	held := &Topics{UnmanagedTopics: foreignTopics("customers")}
	held.UnmanagedTopics[0].State = adopt.CopyDeleted
	if before, deleted := held.unadoptedFindings(), held.deletedFindings(); len(before) != 0 || len(deleted) != 1 {
		t.Errorf("from before: %+v; deleted: %+v", before, deleted)
	}
}

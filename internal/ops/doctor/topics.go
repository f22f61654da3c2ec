package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/adopt"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/words"
)

// Topics says which of the brokers' topics Lockstep manages, and which it does not.
type Topics struct {
	UnmanagedTopics   []UnmanagedTopic
	ManagedNames      []string          // the local broker's topics that Lockstep manages
	UnclassifiedCount int               // how many local topics cannot be classified, because the node is down
	BrokerErrors      map[string]string // by node name, why that node's broker could not be asked
	AskedOnlyLocal    bool              // the other nodes' brokers were not asked
	NodeIsRejected    bool              // the cluster does not accept the node's data_dir, so the node has no cluster metadata
}

// UnmanagedTopic is a topic that a broker had before Lockstep, and that is not replicated yet.
type UnmanagedTopic struct {
	Topic        string
	OffsetCounts map[string]int64 // by node name, how many offsets the topic has on that node's broker
	State        string           // one of the Copy constants of package adopt
}

func topicChecks(b Broker, list func(ctx context.Context) (*Topics, error), maxBatch int64) []Check {
	return []Check{{"topics", func(ctx context.Context) []Finding {
		t, err := list(ctx)
		if err != nil {
			return unknown(startBrokerAdvice, "the brokers' topics cannot be listed: %v", err)
		}
		if t.NodeIsRejected {
			return unknown("keep the broker's data, and see "+lostDataDirPage, "without its data_dir this node cannot tell which topics are the cluster's")
		}

		out := slices.Concat(t.unadoptedFindings(), t.conflictFindings(), t.deletedFindings())
		for _, who := range slices.Sorted(maps.Keys(t.BrokerErrors)) {
			out = append(out, unknown("if that node and its broker run, check the network and firewalls to them; otherwise start them",
				"the broker of %s cannot be queried for its topics: %s", who, t.BrokerErrors[who])...)
		}
		if t.AskedOnlyLocal && len(out) > 0 {
			out = append(out, unknown("name the other brokers with --brokers, or run doctor again once the nodes run",
				"whether other brokers hold topics of the same names is not known before the nodes run")...)
		}
		if t.UnclassifiedCount > 0 {
			out = append(out, unknown("start the node, then run doctor again",
				"the broker holds %d topics; only a running node knows which of them lockstep manages", t.UnclassifiedCount)...)
		}
		if out == nil {
			out = ok("no broker that was asked holds a topic from before lockstep")
		}
		return append(out, topicSettingFindings(ctx, b, t, maxBatch)...)
	}}}
}

// unadoptedFindings returns one finding for each broker with topics that wait to be adopted.
func (t *Topics) unadoptedFindings() (out []Finding) {
	names := make(map[string][]string)
	records := make(map[string]int64)
	for _, h := range t.UnmanagedTopics {
		for who, n := range h.OffsetCounts {
			if h.State != adopt.CopyAside && h.State != adopt.CopyDeleted && h.State != adopt.CopyUnfinished {
				names[who] = append(names[who], h.Topic)
				records[who] += n
			}
		}
	}
	for _, who := range slices.Sorted(maps.Keys(names)) {
		out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("the broker of %s holds %s from before lockstep, %d records: %s",
			who, topicCount(len(names[who])), records[who], firstNames(names[who])),
			Why: "until they are adopted, their clients wait, and no topic with such a name can be created",
			Next: "stop clients that write to the broker directly, start all nodes, " +
				"then adopt the topics with `lockstep adopt` (docs/operating/adopt.md); " +
				"but if this node was a member and has lost its data_dir, see docs/operating/lost-machine.md instead"})
	}
	return out
}

// deletedFindings returns one finding for all topics that may have been deleted.
func (t *Topics) deletedFindings() []Finding {
	var names []string
	for _, h := range t.UnmanagedTopics {
		if h.State == adopt.CopyDeleted {
			names = append(names, h.Topic)
		}
	}
	if names == nil {
		return nil
	}
	return []Finding{{Severity: Warning, What: fmt.Sprintf("brokers hold %s that may have been deleted: %s", topicCount(len(names)), firstNames(names)),
		Why:  "their records are still on disk, and no topic with such a name can be created",
		Next: "delete each directly on the broker that `lockstep adopt` names, or bring it back with `lockstep adopt NAME`"}}
}

func (t *Topics) conflictFindings() (out []Finding) {
	for _, h := range t.UnmanagedTopics {
		who := slices.Sorted(maps.Keys(h.OffsetCounts))
		switch h.State {
		case adopt.CopyAside:
			out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("the broker of %s has a topic %s that differs from the cluster's", strings.Join(who, " and "), h.Topic),
				Why: "that node has no replica of the cluster's topic", Next: fmt.Sprintf("copy what you need from it, then delete it with `lockstep rebuild %s --force --admin THAT-NODE`", h.Topic)})
		case adopt.CopyUnfinished:
			out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("the broker of %s holds a part of topic %s, from a restore that was not finished", strings.Join(who, " and "), h.Topic),
				Why:  "the topic is never adopted, and its clients wait",
				Next: "restore it again, or run `lockstep restore --cancel` at that node"})
		case adopt.CopyConflict:
			out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("topic %s is in conflict: the brokers of %s hold different logs under that name", h.Topic, strings.Join(who, " and ")),
				Why: "records are not merged: one copy becomes the cluster's", Next: fmt.Sprintf("when all nodes run, choose one with `lockstep adopt %s --from NODE`; the others are kept aside, unchanged", h.Topic)})
		}
	}
	return out
}

// topicRules are the topic settings with which a broker refuses or rewrites committed batches.
func topicRules(maxBatch int64) []settingRule {
	next := "restart this node, which restores the topic's settings, and change settings only through the nodes"
	refuses := Finding{Severity: Error, Why: "the broker refuses committed batches, and then has no replica of the partition", Next: next}
	rewrites := Finding{Severity: Error, Why: "the broker changes committed batches, and its replica is quarantined", Next: next}
	isBounded := below(1 << 62)
	return []settingRule{
		{kafkaconfig.CompressionType, isNot("producer"), rewrites},
		{kafkaconfig.TimestampType, isNot("CreateTime"), rewrites},
		{kafkaconfig.MaxMessageBytes, below(maxBatch), refuses},
		{kafkaconfig.MaxDecompressedBytes, isNot(kafkaconfig.NoDecompressedLimit), refuses},
		{kafkaconfig.SegmentBytes, below(maxBatch), refuses},
		{kafkaconfig.MinInSyncReplicas, above(1), refuses},
		{kafkaconfig.TimestampBeforeMaxMs, isBounded, refuses},
		{kafkaconfig.TimestampAfterMaxMs, isBounded, refuses},
		{kafkaconfig.TimestampDifferenceMaxMs, isBounded, refuses},
	}
}

const offsetsTopic = "__consumer_offsets"

// topicSettingFindings checks the settings of Lockstep's topics and of __consumer_offsets.
func topicSettingFindings(ctx context.Context, b Broker, t *Topics, maxBatch int64) (out []Finding) {
	rules := topicRules(maxBatch)
	var names []string
	for _, r := range rules {
		names = append(names, r.name)
	}
	settings, err := b.TopicSettings(ctx, slices.Concat(t.ManagedNames, []string{offsetsTopic}), names)
	if err != nil {
		return unknown("check them with kafka-configs --describe --entity-type topics", "the broker does not return its topics' settings: %v", err)
	}
	matching := func(among []string, name string, wrong func(string) bool) (topics []string, value string) {
		for _, topic := range among {
			if v, reported := settings[topic][name]; reported && wrong(v) {
				topics = append(topics, topic)
				value = v
			}
		}
		return topics, value
	}
	for _, r := range rules {
		if found, value := matching(t.ManagedNames, r.name, r.isHarmful); len(found) > 0 {
			f := r.Finding
			f.What = fmt.Sprintf("%s is %s in %s that lockstep manages: %s", r.name, value, topicCount(len(found)), firstNames(found))
			out = append(out, f)
		}
	}
	if found, value := matching([]string{offsetsTopic}, kafkaconfig.MinInSyncReplicas, above(1)); len(found) > 0 {
		out = append(out, Finding{Severity: Error, What: fmt.Sprintf("min.insync.replicas of %s is %s", offsetsTopic, value),
			Why: "a single broker refuses the offsets of consumer groups", Next: "set min.insync.replicas=1 on that topic at the broker (kafka-configs --alter --entity-type topics)"})
	}
	return out
}

func topicCount(n int) string {
	if n == 1 {
		return "1 topic"
	}
	return fmt.Sprintf("%d topics", n)
}

// firstNames joins the first five names, and counts the rest.
func firstNames(names []string) string { return words.List(names, 5) }

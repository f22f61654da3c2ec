package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/words"
)

type Topics struct {
	Foreign      []ForeignTopic    // topics that Lockstep does not manage
	Own          []string          // the local broker's topics that Lockstep manages
	Unclassified int               // count of local topics that cannot be classified while the node is down
	Unreachable  map[string]string // brokers that could not be asked, and why
	OnlyLocal    bool              // no other broker was asked
	Rejected     bool              // the cluster does not accept the node's data_dir, so the node has no catalog
}

// ForeignTopic is a topic that a broker had before Lockstep, and that is not replicated yet.
type ForeignTopic struct {
	Topic      string
	Records    map[string]int64 // number of offsets, by the broker that holds them
	Conflict   bool             // the brokers have different logs
	Deleted    bool             // it may be a topic that was deleted
	Unfinished bool             // left behind by an interrupted restore
	NameTaken  bool             // the cluster has another topic of that name
}

func topicChecks(b Broker, list func(ctx context.Context) (*Topics, error), maxMessage int64) []Check {
	return []Check{{"topics", func(ctx context.Context) []Finding {
		t, err := list(ctx)
		if err != nil {
			return unknown(startBroker, "the brokers' topics cannot be listed: %v", err)
		}
		if t.Rejected {
			return unknown("keep the broker's data, and see "+lostDataDirPage, "without its data_dir this node cannot tell which topics are the cluster's")
		}

		out := slices.Concat(t.unadopted(), t.conflicts(), t.deleted())
		for _, who := range slices.Sorted(maps.Keys(t.Unreachable)) {
			out = append(out, unknown("if that node and its broker run, check the network and firewalls to them; otherwise start them",
				"the broker of %s cannot be queried for its topics: %s", who, t.Unreachable[who])...)
		}
		if t.OnlyLocal && len(out) > 0 {
			out = append(out, unknown("name the other brokers with --brokers, or run doctor again once the nodes run",
				"whether other brokers hold topics of the same names is not known before the nodes run")...)
		}
		if t.Unclassified > 0 {
			out = append(out, unknown("start the node, then run doctor again",
				"the broker holds %d topics; only a running node knows which of them lockstep manages", t.Unclassified)...)
		}
		if out == nil {
			out = ok("no broker that was asked holds a topic from before lockstep")
		}
		return append(out, topicSettings(ctx, b, t, maxMessage)...)
	}}}
}

// unadopted returns one finding for each broker with topics that wait to be adopted.
func (t *Topics) unadopted() (out []Finding) {
	names, records := make(map[string][]string), make(map[string]int64)
	for _, h := range t.Foreign {
		for who, n := range h.Records {
			if !h.NameTaken && !h.Deleted && !h.Unfinished {
				names[who] = append(names[who], h.Topic)
				records[who] += n
			}
		}
	}
	for _, who := range slices.Sorted(maps.Keys(names)) {
		out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("the broker of %s holds %s from before lockstep, %d records: %s",
			who, topics(len(names[who])), records[who], firstNames(names[who])),
			Why: "until they are adopted, their clients wait, and no topic with such a name can be created",
			Next: "stop clients that write to the broker directly, start all nodes, " +
				"then adopt the topics with `lockstep adopt` (docs/operating/adopt.md); " +
				"but if this node was a member and has lost its data_dir, see docs/operating/lost-machine.md instead"})
	}
	return out
}

// deleted returns one finding for all topics that may have been deleted.
func (t *Topics) deleted() []Finding {
	var names []string
	for _, h := range t.Foreign {
		if h.Deleted {
			names = append(names, h.Topic)
		}
	}
	if names == nil {
		return nil
	}
	return []Finding{{Severity: Warning, What: fmt.Sprintf("brokers hold %s that may have been deleted: %s", topics(len(names)), firstNames(names)),
		Why:  "their records are still on disk, and no topic with such a name can be created",
		Next: "delete each directly on the broker that `lockstep adopt` names, or bring it back with `lockstep adopt NAME`"}}
}

func (t *Topics) conflicts() (out []Finding) {
	for _, h := range t.Foreign {
		who := slices.Sorted(maps.Keys(h.Records))
		switch {
		case h.NameTaken:
			out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("the broker of %s has a topic %s that differs from the cluster's", strings.Join(who, " and "), h.Topic),
				Why: "that node has no replica of the cluster's topic", Next: fmt.Sprintf("copy what you need from it, then delete it with `lockstep rebuild %s --force --admin THAT-NODE`", h.Topic)})
		case h.Unfinished:
			out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("the broker of %s holds a part of topic %s, from a restore that was not finished", strings.Join(who, " and "), h.Topic),
				Why:  "the topic is never adopted, and its clients wait",
				Next: "restore it again, or run `lockstep restore --cancel` at that node"})
		case h.Conflict:
			out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("topic %s is in conflict: the brokers of %s hold different logs under that name", h.Topic, strings.Join(who, " and ")),
				Why: "records are not merged: one copy becomes the cluster's", Next: fmt.Sprintf("when all nodes run, choose one with `lockstep adopt %s --from NODE`; the others are kept aside, unchanged", h.Topic)})
		}
	}
	return out
}

// topicRules are the topic settings with which a broker refuses or rewrites committed batches.
func topicRules(maxMessage int64) []settingRule {
	next := "restart this node, which restores the topic's settings, and change settings only through the nodes"
	refuses := Finding{Severity: Error, Why: "the broker refuses committed batches, and then has no replica of the partition", Next: next}
	rewrites := Finding{Severity: Error, Why: "the broker changes committed batches, and its replica is quarantined", Next: next}
	isBounded := below(1 << 62)
	return []settingRule{
		{kafkaconfig.CompressionType, isNot("producer"), rewrites},
		{kafkaconfig.TimestampType, isNot("CreateTime"), rewrites},
		{kafkaconfig.MaxMessageBytes, below(maxMessage), refuses},
		{kafkaconfig.MaxDecompressedBytes, isNot(kafkaconfig.NoDecompressedLimit), refuses},
		{kafkaconfig.SegmentBytes, below(maxMessage), refuses},
		{kafkaconfig.MinInSyncReplicas, above(1), refuses},
		{kafkaconfig.TimestampBeforeMaxMs, isBounded, refuses},
		{kafkaconfig.TimestampAfterMaxMs, isBounded, refuses},
		{kafkaconfig.TimestampDifferenceMaxMs, isBounded, refuses},
	}
}

const offsetsTopic = "__consumer_offsets"

// topicSettings checks the settings of Lockstep's topics and of __consumer_offsets.
func topicSettings(ctx context.Context, b Broker, t *Topics, maxMessage int64) (out []Finding) {
	rules := topicRules(maxMessage)
	var names []string
	for _, r := range rules {
		names = append(names, r.name)
	}
	have, err := b.TopicSettings(ctx, slices.Concat(t.Own, []string{offsetsTopic}), names)
	if err != nil {
		return unknown("check them with kafka-configs --describe --entity-type topics", "the broker does not return its topics' settings: %v", err)
	}
	matching := func(among []string, name string, wrong func(string) bool) (topics []string, value string) {
		for _, topic := range among {
			if v, reported := have[topic][name]; reported && wrong(v) {
				topics, value = append(topics, topic), v
			}
		}
		return topics, value
	}
	for _, r := range rules {
		if found, value := matching(t.Own, r.name, r.isHarmful); len(found) > 0 {
			f := r.Finding
			f.What = fmt.Sprintf("%s is %s in %s that lockstep manages: %s", r.name, value, topics(len(found)), firstNames(found))
			out = append(out, f)
		}
	}
	if found, value := matching([]string{offsetsTopic}, kafkaconfig.MinInSyncReplicas, above(1)); len(found) > 0 {
		out = append(out, Finding{Severity: Error, What: fmt.Sprintf("min.insync.replicas of %s is %s", offsetsTopic, value),
			Why: "a single broker refuses the offsets of consumer groups", Next: "set min.insync.replicas=1 on that topic at the broker (kafka-configs --alter --entity-type topics)"})
	}
	return out
}

func topics(n int) string {
	if n == 1 {
		return "1 topic"
	}
	return fmt.Sprintf("%d topics", n)
}

// firstNames joins the first five names, and counts the rest.
func firstNames(names []string) string { return words.List(names, 5) }

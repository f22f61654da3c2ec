package streams

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

type status = kmsg.StreamsGroupHeartbeatResponseStatus

// Plan is a topology resolved against the existing topics: task counts and missing internal topics. It is never modified.
type Plan struct {
	*Topology
	// TopologyError is set if the topology cannot be resolved. Every heartbeat then gets this error, unless its member is leaving.
	TopologyError *Refusal
	// MissingTopics are the internal topics to create.
	MissingTopics []kmsg.CreateTopicsRequestTopic

	notReadyStatus *status          // the status that tells members why no tasks are assigned yet
	derivedCounts  map[string]int32 // derived partition counts of internal topics
	inputs         [][]input        // by subtopology index; each list starts with the topic that has the most partitions
}

type input struct {
	topic      string
	partitions int32
}

// Ready reports whether all topics exist with the partition counts that the topology needs. Until then no task is assigned.
func (p *Plan) Ready() bool { return p.TopologyError == nil && p.notReadyStatus == nil }

// taskCount returns the number of a subtopology's tasks.
func (p *Plan) taskCount(subtopology int) int32 { return p.inputs[subtopology][0].partitions }

// planner derives partition counts. They must match Kafka's exactly: an application migrated from a broker already has its
// internal topics, and stops if a count differs.
type planner struct {
	*Plan
	existingCount func(topic string) int32 // returns a topic's partition count, or 0 if the topic does not exist
	ordered       []*subtopology
}

// Plan resolves the topology. partitions returns a topic's partition count, 0 if it does not exist.
func (t *Topology) Plan(partitions func(topic string) int32) *Plan {
	p := planner{&Plan{Topology: t, derivedCounts: make(map[string]int32)}, partitions, t.inHashMapOrder()}
	for _, step := range []func(){p.checkSourceTopics, p.deriveRepartitions, p.copartition, p.countTasks, p.checkInternalTopics} {
		step()
		if !p.Ready() {
			break
		}
	}
	return p.Plan
}

// inHashMapOrder returns the subtopologies in Java HashMap order of their ids, on which Kafka's derived counts depend.
func (t *Topology) inHashMapOrder() (all []*subtopology) {
	buckets := uint32(16)
	for len(t.subtopologies) > int(buckets/4*3) {
		buckets *= 2
	}
	bucket := make(map[*subtopology]uint32)
	for i := range t.subtopologies {
		s := &t.subtopologies[i]
		hash := uint32(0)
		for _, r := range s.SubtopologyID {
			hash = 31*hash + uint32(r)
		}
		all = append(all, s)
		bucket[s] = (hash ^ hash>>16) % buckets
	}
	slices.SortStableFunc(all, func(a, b *subtopology) int { return cmp.Compare(bucket[a], bucket[b]) })
	return all
}

func (p planner) setNotReady(code int8, format string, args ...any) {
	p.notReadyStatus = &status{StatusCode: code, StatusDetail: fmt.Sprintf(format, args...)}
}

func (p planner) partitions(topic string) int32 {
	return cmp.Or(p.existingCount(topic), p.derivedCounts[topic])
}

// summary lists the first three topics and counts the rest.
func summary(topics []string) string {
	const shown = 3
	topics = slices.Compact(slices.Sorted(slices.Values(topics)))
	if len(topics) <= shown {
		return strings.Join(topics, ", ")
	}
	return fmt.Sprintf("%s and %d additional topics", strings.Join(topics[:shown], ", "), len(topics)-shown)
}

func (p planner) checkSourceTopics() {
	var missing []string
	for _, s := range p.ordered {
		for _, name := range s.SourceTopics {
			if p.existingCount(name) == 0 {
				missing = append(missing, name)
			}
		}
	}
	if missing != nil {
		p.setNotReady(kafkawire.MissingSourceTopics, "Source topics %s are missing.", summary(missing))
	}
}

// deriveRepartitions gives a repartition topic as many partitions as the largest known input of its first writer.
func (p planner) deriveRepartitions() {
	largest := make([]int32, len(p.ordered))
	readers := make(map[string][]int)
	derive := func(topic string, partitions int32) {
		if p.derivedCounts[topic] == 0 && partitions > 0 {
			p.derivedCounts[topic] = partitions
			for _, i := range readers[topic] {
				largest[i] = max(largest[i], partitions)
			}
		}
	}
	var repartitions []kmsg.TopicInfo
	for i, s := range p.ordered {
		for _, name := range s.SourceTopics {
			largest[i] = max(largest[i], p.existingCount(name))
		}
		for _, t := range s.RepartitionSourceTopics {
			readers[t.Topic] = append(readers[t.Topic], i)
			repartitions = append(repartitions, t)
		}
	}
	for _, t := range repartitions {
		derive(t.Topic, t.NumPartitions)
	}
	done := make([]bool, len(p.ordered))
	for more := true; more; {
		more = false
		for i, s := range p.ordered {
			if !done[i] && largest[i] > 0 {
				done[i] = true
				more = true
				for _, name := range s.RepartitionSinkTopics {
					derive(name, largest[i])
				}
			}
		}
	}
	p.checkDerived(repartitions)
}

func (p planner) checkDerived(repartitions []kmsg.TopicInfo) {
	const failed = "Failed to compute number of partitions for all repartition topics"
	unknown := func(topic string) bool { return p.derivedCounts[topic] == 0 }
	if slices.ContainsFunc(p.ordered, func(s *subtopology) bool { return slices.ContainsFunc(s.RepartitionSinkTopics, unknown) }) {
		p.TopologyError = invalidTopology(failed + ". There may be loops in the topology that cannot be resolved.")
	} else if slices.ContainsFunc(namesOf(repartitions), unknown) {
		p.TopologyError = invalidTopology(failed + ", because a repartition source topic is never used as a sink topic.")
	}
}

// copartition gives a join's repartition topics the partition count of the topics that they are joined with.
func (p planner) copartition() {
	fixed := make(map[string]bool)
	fixedCounts := make(map[int32]bool) // fixed has a key for every repartition topic
	for _, s := range p.ordered {
		for _, t := range s.RepartitionSourceTopics {
			fixed[t.Topic] = fixed[t.Topic] || t.NumPartitions != 0
			if t.NumPartitions != 0 {
				fixedCounts[p.partitions(t.Topic)] = true
			}
		}
	}
	for _, s := range p.ordered {
		for _, g := range s.CopartitionGroups {
			var names []string
			for _, i := range g.SourceTopics {
				names = append(names, s.SourceTopics[i])
			}
			for _, i := range g.RepartitionSourceTopics {
				names = append(names, s.RepartitionSourceTopics[i].Topic)
			}
			p.enforceCopartitioning(names, fixed, fixedCounts)
			if !p.Ready() {
				return
			}
		}
	}
}

func (p planner) enforceCopartitioning(names []string, fixed map[string]bool, fixedCounts map[int32]bool) {
	var sources, repartitions []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if _, internal := fixed[name]; internal {
			repartitions = append(repartitions, name)
		} else {
			sources = append(sources, name)
		}
	}
	counts := make(map[int32]bool)
	compared := sources // the topics must all have the same count
	for _, name := range sources {
		counts[p.partitions(name)] = true
	}
	if sources == nil && repartitions != nil { // as in Kafka, every fixed partition count in the topology must then agree
		counts = fixedCounts
		compared = repartitions
	}
	if len(counts) > 1 {
		for i, name := range compared {
			compared[i] = fmt.Sprintf("%s=%d", name, p.partitions(name))
		}
		p.setNotReady(kafkawire.IncorrectlyPartitionedTopics, "Following topics do not have the same number of partitions: [{%s}]",
			strings.Join(compared, ", "))
		return
	}
	var largest, required int32
	for _, name := range repartitions {
		largest = max(largest, p.partitions(name))
	}
	for n := range counts {
		required = n
	}
	for _, name := range repartitions {
		if actual := p.partitions(name); fixed[name] && actual != required {
			p.setNotReady(kafkawire.IncorrectlyPartitionedTopics, "Number of partitions [%d] of repartition topic [%s] "+
				"doesn't match number of partitions [%d] of the source topic.", actual, name, required)
			return
		}
		p.derivedCounts[name] = cmp.Or(required, largest)
	}
}

// countTasks gives each subtopology as many tasks, and its changelogs as many partitions, as its largest input has partitions.
func (p planner) countTasks() {
	p.inputs = make([][]input, len(p.ordered))
	total := 0
	for _, s := range p.ordered {
		var all []input
		for _, name := range slices.Compact(slices.Sorted(slices.Values(inputsOf(s)))) {
			all = append(all, input{name, p.partitions(name)})
			total += int(p.partitions(name))
		}
		if all == nil {
			p.TopologyError = invalidTopology("No source topics found for subtopology %.100s", s.SubtopologyID)
			return
		}
		slices.SortStableFunc(all, func(a, b input) int { return cmp.Compare(b.partitions, a.partitions) })
		p.inputs[p.byID[s.SubtopologyID]] = all
		for _, t := range s.StateChangelogTopics {
			p.derivedCounts[t.Topic] = all[0].partitions
		}
	}
	if total > MaxPartitions {
		p.TopologyError = invalidTopology("The topology reads %d partitions, but the limit is %d: split the application.", total, MaxPartitions)
	}
}

// withPartitionCount returns an internal topic with its derived partition count, unless the topology fixes the count.
func (p *Plan) withPartitionCount(t kmsg.TopicInfo) kmsg.TopicInfo {
	t.NumPartitions = cmp.Or(t.NumPartitions, p.derivedCounts[t.Topic])
	return t
}

func (p planner) checkInternalTopics() {
	internal := make(map[string]kmsg.TopicInfo)
	for i := range p.subtopologies {
		for _, t := range slices.Concat(p.subtopologies[i].RepartitionSourceTopics, p.subtopologies[i].StateChangelogTopics) {
			internal[t.Topic] = p.withPartitionCount(t)
		}
	}
	var names []string
	for _, name := range slices.Sorted(maps.Keys(internal)) {
		actual := p.existingCount(name)
		expected := internal[name].NumPartitions
		switch actual {
		case 0:
			names = append(names, name)
		case expected:
		default:
			p.setNotReady(kafkawire.IncorrectlyPartitionedTopics,
				"Existing topic %s has different number of partitions: expected %d, found %d", name, expected, actual)
			return
		}
	}
	for _, name := range names {
		t := internal[name]
		one := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: t.NumPartitions,
			ReplicationFactor: cmp.Or(t.ReplicationFactor, -1)}
		for _, c := range t.Configs {
			one.Configs = append(one.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c.Key, Value: &c.Value})
		}
		p.MissingTopics = append(p.MissingTopics, one)
	}
	if names != nil {
		p.setNotReady(kafkawire.MissingInternalTopics, "Internal topics are missing: %s", summary(names))
	}
}

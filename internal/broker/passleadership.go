package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// A partition passes from the broker to the node's leader endpoint in the steps that any new replica takes: it is assigned, joins
// the ISR, and is elected. The endpoint has no log, so it joins with one Fetch at the end of the broker's.

// Endpoint is what a broker's Metadata says of the node's leader endpoint.
type Endpoint struct {
	BrokerID  int32 // the broker's own
	ClusterID string
	Port      int32 // 0 if the endpoint is fenced or not registered
}

// Endpoint asks the broker about the node's leader endpoint.
func (a *Admin) Endpoint(ctx context.Context) (e Endpoint, err error) {
	meta, err := requestMetadata(ctx, a.caller, []kmsg.MetadataRequestTopic{})
	if err != nil {
		return e, fmt.Errorf("ask who the broker is: %w", err)
	}
	if meta.ClusterID != nil {
		e.ClusterID = *meta.ClusterID
	}
	if listed := listedEndpoint(meta); listed != nil {
		e.Port = listed.Port
	}
	e.BrokerID, err = brokerIDOf(meta)
	return e, err
}

// Partition names a partition of one of the broker's topics.
type Partition struct {
	TopicID [16]byte
	Topic   string
	Index   int32
}

// PassLeadership takes the next step for each of some partitions. Nothing may append to them meanwhile. The broker's metadata follows
// with a delay, so the caller repeats the call until the broker fetches them. After an error, the other partitions have still advanced.
func (a *Admin) PassLeadership(ctx context.Context, partitions []Partition) (err error) {
	slices.SortFunc(partitions, func(a, b Partition) int { return cmp.Compare(a.Topic, b.Topic) })
	for part := range slices.Chunk(partitions, maxChangeRecords) {
		err = cmp.Or(a.passLeadership(ctx, part), err)
	}
	return err
}

// leadershipSteps are the partitions that are due for each step.
type leadershipSteps struct {
	configure []topicChange
	assign    []partitionKey
	join      map[string][]int32
	elect     []partitionKey
}

func (a *Admin) passLeadership(ctx context.Context, partitions []Partition) error {
	wanted := make(map[Partition]bool, len(partitions))
	var names []string
	for _, p := range partitions {
		wanted[p] = true
		names = append(names, p.Topic)
	}
	meta, err := requestMetadata(ctx, a.logs.caller, metadataTopics(names...))
	if err != nil {
		return err
	}
	brokerID, err := brokerIDOf(meta)
	if err != nil {
		return err
	}

	steps := leadershipSteps{join: make(map[string][]int32)}
	for i := range meta.Topics {
		steps.add(&meta.Topics[i], wanted)
	}
	// The assignment goes first, because RemoveEndpoint finds a topic by it.
	refusal := a.reassign(ctx, steps.assign, placement{brokerID: brokerID}.replicas(true))
	refused, err := a.configureAll(ctx, steps.configure)
	if err != nil {
		return err
	}
	for name, why := range refused { // without the config, the broker might never lead again
		refusal = fmt.Errorf("set %s for topic %s: %w", uncleanElections, name, why)
		delete(steps.join, name)
	}
	return cmp.Or(refusal, a.joinISR(ctx, steps.join), a.elect(ctx, preferredElection, steps.elect))
}

// add assigns all partitions of a topic, and not only the wanted ones. Kafka cannot extend a topic whose partitions have different
// numbers of replicas.
func (s *leadershipSteps) add(t *kmsg.MetadataResponseTopic, wanted map[Partition]bool) {
	if t.Topic == nil {
		return
	}
	name := *t.Topic
	var unassigned []partitionKey
	hasOutsider := false
	for _, p := range t.Partitions {
		isAssigned := len(p.Replicas) > 1 && p.Replicas[0] == kafkawire.LeaderEndpointID
		if !isAssigned {
			unassigned = append(unassigned, partitionKey{name, p.Partition})
		}
		switch {
		case !wanted[Partition{t.TopicID, name, p.Partition}]:
		case !isAssigned:
			hasOutsider = true
		case !slices.Contains(p.ISR, kafkawire.LeaderEndpointID):
			hasOutsider = true
			s.join[name] = append(s.join[name], p.Partition)
		case p.Leader != kafkawire.LeaderEndpointID:
			s.elect = append(s.elect, partitionKey{name, p.Partition})
		}
	}
	if hasOutsider {
		s.configure = append(s.configure, topicChange{name: name, config: map[string]*string{uncleanElections: new("true")}})
		s.assign = append(s.assign, unassigned...)
	}
}

// configureAll returns the topics that exist, and whose change the broker has refused.
func (a *Admin) configureAll(ctx context.Context, changes []topicChange) (refused changeResults, err error) {
	refused = make(changeResults)
	for part := range slices.Chunk(changes, topicsPerRequest) {
		results, err := requestConfigChanges(ctx, a.changes.caller, part)
		if err != nil {
			return nil, fmt.Errorf("change the configs of topics: %w", err)
		}
		maps.Copy(refused, results)
	}
	maps.DeleteFunc(refused, func(_ string, err error) bool { return err == nil || errors.Is(err, ErrNoTopic) })
	return refused, nil
}

// cancelReassignment takes the place of the new replicas.
var cancelReassignment []int32

func (a *Admin) reassign(ctx context.Context, partitions []partitionKey, replicas []int32) (failure error) {
	for part := range slices.Chunk(partitions, maxChangeRecords) {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		for topic, indexes := range indexesByTopic(part) {
			t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
			for _, index := range indexes {
				t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: index, Replicas: replicas})
			}
			req.Topics = append(req.Topics, t)
		}

		resp, err := req.RequestWith(ctx, a.changes.caller)
		if err == nil {
			err = codeError(resp.ErrorCode, resp.ErrorMessage)
		}
		if err != nil {
			return fmt.Errorf("reassign partitions: %w", err)
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				failure = cmp.Or(failure, stepError("reassign", t.Topic, p.Partition, p.ErrorCode, p.ErrorMessage))
			}
		}
	}
	return failure
}

func (a *Admin) joinISR(ctx context.Context, partitions map[string][]int32) (failure error) {
	if len(partitions) == 0 {
		return nil
	}
	ends, err := requestOffsets(ctx, a.logs.caller, consumerReplicaID, partitions, logEnds)
	if err != nil {
		return fmt.Errorf("list the log end offsets: %w", err)
	}
	var atEnds []scanRange
	for topic, indexes := range partitions {
		for _, index := range indexes {
			if end, err := ends.offset(topic, index); err == nil { // otherwise the broker does not lead it yet
				atEnds = append(atEnds, scanRange{topic: topic, partition: index, from: end, maxBytes: 1})
			}
		}
	}
	if len(atEnds) == 0 {
		return nil
	}

	req := fetchRequest(atEnds...)
	req.ReplicaID = kafkawire.LeaderEndpointID
	resp, err := req.RequestWith(ctx, a.logs.caller)
	if err != nil {
		return fmt.Errorf("fetch as a replica: %w", err)
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			failure = cmp.Or(failure, stepError("join the ISR of", t.Topic, p.Partition, p.ErrorCode, nil))
		}
	}
	return failure
}

// The types of ElectLeaders.
const (
	preferredElection = 0
	uncleanElection   = 1
)

func (a *Admin) elect(ctx context.Context, electionType int8, partitions []partitionKey) (failure error) {
	for part := range slices.Chunk(partitions, maxChangeRecords) {
		req := kmsg.NewPtrElectLeadersRequest()
		req.ElectionType = electionType
		for topic, indexes := range indexesByTopic(part) {
			req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: indexes})
		}

		resp, err := req.RequestWith(ctx, a.changes.caller)
		if err == nil {
			err = codeError(resp.ErrorCode, nil)
		}
		if err != nil {
			return fmt.Errorf("elect leaders: %w", err)
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				failure = cmp.Or(failure, stepError("elect the leader of", t.Topic, p.Partition, p.ErrorCode, p.ErrorMessage))
			}
		}
	}
	return failure
}

// stepError returns nil for a code that only says that the metadata has changed since it was read.
func stepError(step, topic string, partition int32, code int16, message *string) error {
	err := codeError(code, message)
	if !endsWait(err) || code == kerr.ElectionNotNeeded.Code || code == kerr.NoReassignmentInProgress.Code {
		return nil
	}
	return fmt.Errorf("%s %s/%d: %w", step, topic, partition, err)
}

func indexesByTopic(partitions []partitionKey) map[string][]int32 {
	indexes := make(map[string][]int32)
	for _, p := range partitions {
		indexes[p.topic] = append(indexes[p.topic], p.partition)
	}
	return indexes
}

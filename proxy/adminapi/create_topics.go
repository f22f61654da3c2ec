package adminapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
	"lockstep/proxy/topicsettings"
)

// MaxNewPartitions is how many partitions one request may create. It matches QuorumController's records-per-operation limit.
const MaxNewPartitions = 10_000

var tooManyPartitions = proxy.Errorf(kerr.PolicyViolation, "one request may create %d partitions", MaxNewPartitions)

// CreateTopics 2 to 7.
//
// The response is sent when every Raft group has its new partitions. `lockstep rebalance` decides how many nodes really hold
// them: any replication factor up to the number of nodes is accepted, and Metadata reports that many replicas. Deviations from
// Kafka: unsupported settings get INVALID_CONFIG (package topicsettings), and the names of the broker's internal topics get
// INVALID_TOPIC_EXCEPTION.
func createTopics(r *client.Request, req *kmsg.CreateTopicsRequest) (kmsg.Response, error) {
	ctx, cancel := withTimeout(r, req.TimeoutMillis)
	defer cancel()
	awaitExpected(ctx, r, req.Topics, func(v *proxy.View, t *kmsg.CreateTopicsRequestTopic) *proxy.KafkaError {
		if v.Topics.Named(t.Topic) != nil {
			return nil // more nodes would not change the error
		}
		_, p := NewTopic(r.Settings, v, t)
		return p
	})
	resp := create(ctx, r, req)
	if r.Version >= 5 {
		hideSettings(ctx, r, resp)
	}
	return resp, nil
}

// CreateTopics creates topics on behalf of the client of another request, with its permissions.
func CreateTopics(ctx context.Context, r *client.Request, topics []kmsg.CreateTopicsRequestTopic) []kmsg.CreateTopicsResponseTopic {
	return create(ctx, r, &kmsg.CreateTopicsRequest{Topics: topics}).Topics
}

func create(ctx context.Context, r *client.Request, req *kmsg.CreateTopicsRequest) *kmsg.CreateTopicsResponse {
	topics, repeated := client.OnceEach(req.Topics, func(t *kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	req.Topics = topics
	names := client.TopicNames(req)
	v := r.ViewFor(ctx, func(v *proxy.View) bool {
		_, problems := checkNewTopics(r.Settings, v, topics, repeated)
		return cmp.Or(problems...) == nil
	})
	specs, problems := checkNewTopics(r.Settings, v, topics, repeated)
	allowed := r.May().CreateTopics(ctx, names, r.BrokerTimeout)
	resp := kmsg.NewPtrCreateTopicsResponse()
	resp.Topics = make([]kmsg.CreateTopicsResponseTopic, len(topics))
	r.Each(len(topics), func(i int) {
		p := problems[i]
		if !repeated[names[i]] {
			p = cmp.Or(allowed.Of(names[i]).Problem(), p)
		}
		if p == nil && !req.ValidateOnly {
			p = proxy.AsKafkaError(r.Cluster.CreateTopic(ctx, specs[i]))
		}
		resp.Topics[i] = createdTopic(r.Cluster.View(), specs[i], p)
	})
	return resp
}

// hideSettings removes a topic's configs, partition count and replication factor from the response if the client may create the
// topic but lacks DESCRIBE_CONFIGS (KIP-525, ControllerApis.createTopics).
func hideSettings(ctx context.Context, r *client.Request, resp *kmsg.CreateTopicsResponse) {
	var names []string
	for i := range resp.Topics {
		if resp.Topics[i].ErrorCode == 0 {
			names = append(names, resp.Topics[i].Topic)
		}
	}
	allowed := r.May().Topics(ctx, names)
	for i := range resp.Topics {
		if t := &resp.Topics[i]; t.ErrorCode == 0 && !allowed.May(rights.DescribeConfigs, t.Topic).Yes() {
			t.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code //nolint:forbidigo // the only code that clients expect here
			t.NumPartitions = -1
			t.ReplicationFactor = -1
			t.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		}
	}
}

func createdTopic(v *proxy.View, spec proxy.TopicSpec, p *proxy.KafkaError) kmsg.CreateTopicsResponseTopic {
	rt := kmsg.NewCreateTopicsResponseTopic()
	rt.Topic = spec.Name
	rt.NumPartitions = -1
	rt.ReplicationFactor = -1
	rt.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
	rt.ErrorCode, rt.ErrorMessage = p.Wire()
	if p != nil {
		return rt
	}
	rt.NumPartitions = spec.Partitions
	rt.ReplicationFactor = int16(v.MaxReplicas())
	if spec.Replicas > 0 {
		rt.ReplicationFactor = int16(spec.Replicas)
	}
	if t := v.Topics.Named(spec.Name); t != nil {
		rt.TopicID = t.KafkaID
		if len(t.Partitions) > 0 && len(t.Partitions[0].Replicas) > 0 {
			_, all := t.Partitions[0].Copies()
			rt.ReplicationFactor = int16(all)
		}
	}
	for name, value := range spec.Config {
		rt.Configs = append(rt.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: name, Value: &value, Source: int8(kmsg.ConfigSourceDynamicTopicConfig)})
	}
	slices.SortFunc(rt.Configs, func(a, b kmsg.CreateTopicsResponseTopicConfig) int { return strings.Compare(a.Name, b.Name) })
	return rt
}

// checkNewTopics returns what is to be created, and for each topic what is wrong with it.
func checkNewTopics(s *topicsettings.Effective, v *proxy.View, topics []kmsg.CreateTopicsRequestTopic, repeated map[string]bool) ([]proxy.TopicSpec, []*proxy.KafkaError) {
	specs := make([]proxy.TopicSpec, len(topics))
	problems := make([]*proxy.KafkaError, len(topics))
	taken := newTopicNames(v)
	total := 0
	for i := range topics {
		t := &topics[i]
		specs[i].Name = t.Topic
		p := taken.check(t.Topic)
		if repeated[t.Topic] {
			p = repeatedTopic
		}
		var spec proxy.TopicSpec
		if p == nil {
			spec, p = NewTopic(s, v, t)
		}
		if p == nil && total+int(spec.Partitions) > MaxNewPartitions {
			p = tooManyPartitions
		}
		problems[i] = p
		if p == nil {
			specs[i] = spec
			total += int(spec.Partitions)
			taken.add(t.Topic)
		}
	}
	return specs, problems
}

// repeatedTopic is the error of a topic that a request names more than once.
var repeatedTopic = proxy.Errorf(kerr.InvalidRequest, "the request names this topic more than once")

// topicNames holds the names of the existing topics, and of those that a request has created so far, to detect collisions.
type topicNames struct {
	existing proxy.Topics
	added    map[string]string // from what kafkawire.FoldTopicName returns, to the name
}

func newTopicNames(v *proxy.View) *topicNames {
	return &topicNames{existing: v.Topics, added: make(map[string]string)}
}

func (n *topicNames) add(name string) { n.added[kafkawire.FoldTopicName(name)] = name }

func (n *topicNames) check(name string) *proxy.KafkaError {
	if p := kafkawire.TopicNameProblem(name); p != "" {
		return proxy.Errorf(kerr.InvalidTopicException, "%s", p)
	}
	if kafkawire.IsInternalTopic(name) {
		return proxy.Errorf(kerr.InvalidTopicException, "this name belongs to the brokers' internal topics")
	}
	if n.existing.Named(name) != nil {
		return proxy.Errorf(kerr.TopicAlreadyExists, "topic %q already exists", name)
	}
	if other := cmp.Or(n.added[kafkawire.FoldTopicName(name)], n.existing.Colliding(name)); other != "" {
		return proxy.Errorf(kerr.InvalidTopicException, "topic %q collides with %q: '.' and '_' are the same in metric names", name, other)
	}
	return nil
}

// NewTopic validates one topic of a CreateTopics request, and fills in the defaults.
func NewTopic(s *topicsettings.Effective, v *proxy.View, t *kmsg.CreateTopicsRequestTopic) (spec proxy.TopicSpec, p *proxy.KafkaError) {
	p = checkWithExpected(v, func(v *proxy.View) *proxy.KafkaError {
		spec, p = newTopic(s, v, t)
		return p
	})
	return spec, p
}

func newTopic(s *topicsettings.Effective, v *proxy.View, t *kmsg.CreateTopicsRequestTopic) (proxy.TopicSpec, *proxy.KafkaError) {
	spec := proxy.TopicSpec{Name: t.Topic, Partitions: t.NumPartitions, Config: make(map[string]string)}
	if len(t.ReplicaAssignment) > 0 {
		if t.NumPartitions != -1 || t.ReplicationFactor != -1 {
			return spec, proxy.Errorf(kerr.InvalidRequest, "a manual assignment excludes a number of partitions and a replication factor")
		}
		spec.Partitions = int32(len(t.ReplicaAssignment))
		if p := checkNewAssignment(v, t.ReplicaAssignment); p != nil {
			return spec, p
		}
		spec.Replicas = int32(len(t.ReplicaAssignment[0].Replicas))
	} else {
		if t.NumPartitions == -1 {
			var known bool
			if spec.Partitions, known = s.DefaultPartitions(); !known {
				return spec, proxy.Errorf(kerr.NotController, "no broker has reported its num.partitions yet")
			}
		}
		if spec.Partitions < 1 {
			return spec, proxy.Errorf(kerr.InvalidPartitions, "the number of partitions must be at least 1, or -1 for the default")
		}
		if rf := t.ReplicationFactor; rf != -1 && (rf < 1 || int(rf) > v.MaxReplicas()) {
			return spec, proxy.Errorf(kerr.InvalidReplicationFactor, "the replication factor must be between 1 and the %d nodes, or -1 for the default", v.MaxReplicas())
		}
		spec.Replicas = int32(t.ReplicationFactor)
		if spec.Replicas == -1 {
			spec.Replicas = s.DefaultReplicas(v)
		}
	}
	for _, c := range t.Configs {
		if p := topicsettings.Reserved(c.Name); p != nil {
			return spec, p
		}
		if c.Value == nil {
			return spec, proxy.Errorf(kerr.InvalidConfig, "topic setting %q has no value", c.Name)
		}
		if _, twice := spec.Config[c.Name]; twice {
			return spec, proxy.Errorf(kerr.InvalidConfig, "topic setting %q is given more than once", c.Name)
		}
		spec.Config[c.Name] = *c.Value
	}
	config, p := topicsettings.ReadAll(spec.Config)
	spec.Config = config
	return spec, p
}

// checkNewAssignment validates a manual assignment: partitions are numbered from 0 without gaps, and have equally many replicas,
// all on existing nodes (ReplicationControlManager.createTopic).
func checkNewAssignment(v *proxy.View, parts []kmsg.CreateTopicsRequestTopicReplicaAssignment) *proxy.KafkaError {
	seen := make(map[int32]bool, len(parts))
	for _, p := range parts {
		if p.Partition < 0 || int(p.Partition) >= len(parts) || seen[p.Partition] {
			return proxy.Errorf(kerr.InvalidReplicaAssignment, "the assignment's partitions must be 0 to %d, each once", len(parts)-1)
		}
		seen[p.Partition] = true
		if len(p.Replicas) != len(parts[0].Replicas) {
			return proxy.Errorf(kerr.InvalidReplicaAssignment, "the assignment gives its partitions different numbers of replicas")
		}
		if msg := replicasProblem(v, p.Replicas); msg != "" {
			return proxy.Errorf(kerr.InvalidReplicaAssignment, "partition %d: %s", p.Partition, msg)
		}
	}
	return nil
}

func replicasProblem(v *proxy.View, replicas []int32) string {
	if len(replicas) == 0 {
		return "the assignment names no node"
	}
	for i, id := range replicas {
		if slices.Contains(replicas[:i], id) {
			return fmt.Sprintf("the assignment names node %d twice", id)
		}
		if !v.HasNode(id) {
			return fmt.Sprintf("node %d does not exist", id)
		}
	}
	return ""
}

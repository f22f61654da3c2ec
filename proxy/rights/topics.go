package rights

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

// operations is the broker's report of a client's authorized operations on a topic.
type operations struct {
	allowed Operations
	code    int16 // the error that came with them
}

// known reports whether the broker returned the authorized operations. Kafka does so for missing topics, too.
func (o operations) known() bool {
	return o.code == kerr.TopicAuthorizationFailed.Code ||
		o.allowed != NoOperations && (o.code == 0 || has(o.code, kerr.UnknownTopicOrPartition, kerr.LeaderNotAvailable, kerr.InvalidTopicException))
}

// Topics is what a client may do with some topics.
type Topics struct {
	open    bool // there is no authorizer
	allowed map[string]Operations
	cause   error // why topics are missing from allowed
	log     *Denials
}

// May returns the decision about an operation on one of the topics.
func (t Topics) May(op Operations, name string) Decision {
	switch allowed, known := t.allowed[name]; {
	case t.open, known && allowed&op != 0:
		return yes
	case known:
		return noTopic.about(t.log, op, kmsg.ACLResourceTypeTopic, name)
	}
	return Decision{cause: t.cause}
}

// MayAll is May for several topics together: no if one is refused, yes if all are granted.
func (t Topics) MayAll(op Operations, names []string) Decision {
	all := yes
	for _, name := range names {
		all = all.and(t.May(op, name))
	}
	return all
}

// Unknown returns why the permissions on one of the topics are not known, or nil.
func (t Topics) Unknown() error { return t.cause }

// Operations returns all that the client may do with one of the topics.
func (t Topics) Operations(name string) Operations {
	if t.open {
		return AllOfTopic
	}
	return t.allowed[name]
}

// Topics finds out what the client may do with topics (KIP-430).
func (c Checker) Topics(ctx context.Context, names []string) Topics {
	return c.topicsBy(ctx, names, c.learnTopics)
}

func (c Checker) topicsBy(ctx context.Context, names []string, learn func(context.Context, []string, map[string]Operations) error) Topics {
	if !c.Authorizes {
		return Topics{open: true}
	}
	t := Topics{allowed: make(map[string]Operations, min(len(names), 1024)), log: c.Denials}
	t.cause = learn(ctx, names, t.allowed)
	if t.cause != nil {
		c.Broker.NoteBroker(t.cause)
	}
	if len(t.allowed) == 0 {
		return t
	}
	hosts := c.Hosts(ctx)
	if hosts.cause != nil {
		return Topics{cause: hosts.cause}
	}
	if !hosts.None() {
		for name := range t.allowed {
			t.allowed[name] &^= hosts.barred(kmsg.ACLResourceTypeTopic, name)
		}
	}
	return t
}

// learnTopics fills allowed from the connection's cache, and probes the broker for the other topics.
func (c Checker) learnTopics(ctx context.Context, names []string, allowed map[string]Operations) error {
	now := time.Now()
	missing := make(map[string]bool)
	var asked []kmsg.MetadataRequestTopic
	for i, name := range names {
		if o, ok := c.topics.get(name, now, c.aclsChanged()); ok {
			allowed[name] = o.allowed
		} else if !missing[name] {
			missing[name] = true
			asked = append(asked, kmsg.MetadataRequestTopic{Topic: &names[i]})
		}
	}
	if len(asked) == 0 {
		return nil
	}
	resp, err := c.ask[*kmsg.MetadataResponse](ctx, metadataVersion, &kmsg.MetadataRequest{Topics: asked, IncludeTopicAuthorizedOperations: true})
	if err != nil {
		return err
	}
	err = errNotInResponse
	for _, t := range resp.Topics {
		if t.Topic == nil || !missing[*t.Topic] {
			continue
		}
		name := *t.Topic
		o := readOperations(&t)
		if !o.known() {
			err = unclear(o.code)
			continue
		}
		allowed[name] = o.allowed
		delete(missing, name)
		if len(name) <= maxNameBytes {
			c.topics.put(name, o, now)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return err
}

// metadataVersion is the first with authorized operations. Its requests create no topic.
const metadataVersion = 8

func readOperations(t *kmsg.MetadataResponseTopic) operations {
	o := operations{t.AuthorizedOperations, t.ErrorCode}
	switch {
	case o.code == kerr.TopicAuthorizationFailed.Code:
		o.allowed = 0
	case o.code == kerr.InvalidTopicException.Code && o.allowed == NoOperations && kafkawire.TopicNameProblem(*t.Topic) != "":
		o.allowed = AllOfTopic // no such topic can exist, and the client is told so
	}
	return o
}

// CreateTopics asks whether the client may create topics. The broker only validates: it checks the permissions on the
// cluster and on the topic, and create.topic.policy.
func (c Checker) CreateTopics(ctx context.Context, names []string, timeout time.Duration) Decisions {
	if !c.Authorizes || len(names) == 0 {
		return allYes
	}
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: int32(timeout.Milliseconds()), ValidateOnly: true}
	for _, name := range distinct(names) {
		req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: 1})
	}
	resp, err := c.ask[*kmsg.CreateTopicsResponse](ctx, 2, req)
	if err != nil {
		return Decisions{rest: c.unknown(err)}
	}
	counts := c.hostACLsForEither(ctx, Create, Create, names)
	vs := Decisions{each: make(map[string]Decision, len(names))}
	for _, t := range resp.Topics {
		if t.ErrorCode == kerr.PolicyViolation.Code || t.ErrorCode == kerr.InvalidRequest.Code {
			vs.each[t.Topic] = Decision{refusal: proxy.ReadError(t.ErrorCode, t.ErrorMessage)}
			continue
		}
		vs.each[t.Topic] = c.read(t.ErrorCode, t.ErrorMessage, afterCreate).and(counts(t.Topic))
	}
	return vs.about(c.Denials, Create, kmsg.ACLResourceTypeTopic)
}

// hostACLsForEither applies host ACLs to an operation that either a cluster or a topic permission allows. The broker does not say
// which one it used. So if a host ACL denies the cluster permission, the topic permission is checked explicitly.
func (c Checker) hostACLsForEither(ctx context.Context, onCluster, onTopic Operations, names []string) func(topic string) Decision {
	hosts := c.Hosts(ctx)
	ofCluster := hosts.Cluster(onCluster)
	if !ofCluster.No() {
		return func(topic string) Decision { return ofCluster.and(hosts.Topic(onTopic, topic)) }
	}
	ofTopics := c.Topics(ctx, names)
	return func(topic string) Decision { return ofTopics.May(onTopic, topic) }
}

// afterCreate are the errors that follow successful authorization (ControllerApis.createTopics, ReplicationControlManager).
// NOT_CONTROLLER is not among them: a starting broker returns it before it authorizes.
var afterCreate = []*kerr.Error{kerr.TopicAlreadyExists, kerr.InvalidTopicException, kerr.InvalidPartitions,
	kerr.InvalidReplicationFactor, kerr.InvalidReplicaAssignment, kerr.InvalidConfig, kerr.ThrottlingQuotaExceeded}

// LogEnds asks whether the client may learn where the logs of topics end. CLUSTER_ACTION on the
// cluster is enough for that, and so is DESCRIBE on the topic.
func (c Checker) LogEnds(ctx context.Context, names []string) Decisions {
	if !c.Authorizes || len(names) == 0 {
		return allYes
	}
	req := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1}
	first := []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}}
	for _, name := range distinct(names) {
		req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: name, Partitions: first})
	}
	resp, err := c.ask[*kmsg.OffsetForLeaderEpochResponse](ctx, 3, req)
	if err != nil {
		return Decisions{rest: c.unknown(err)}
	}
	counts := c.hostACLsForEither(ctx, ClusterAction, Describe, names)
	vs := Decisions{each: make(map[string]Decision, len(names))}
	for _, t := range resp.Topics {
		if len(t.Partitions) > 0 {
			vs.each[t.Topic] = c.read(t.Partitions[0].ErrorCode, nil, afterLogEnd).and(counts(t.Topic))
		}
	}
	return vs.about(c.Denials, Describe, kmsg.ACLResourceTypeTopic)
}

// afterLogEnd are the errors that follow successful authorization (ReplicaManager.lastOffsetForLeaderEpoch).
var afterLogEnd = []*kerr.Error{kerr.UnknownTopicOrPartition, kerr.NotLeaderForPartition, kerr.KafkaStorageError}

// distinct returns names, each once.
func distinct(names []string) []string {
	seen := make(map[string]bool)
	var once []string
	for _, name := range names {
		if !seen[name] {
			seen[name] = true
			once = append(once, name)
		}
	}
	return once
}

package slips

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

func mayRetry(err error) bool { return kerr.IsRetriable(err) || errors.Is(err, io.EOF) }

// probe is one client's view of the moment at which it starts.
type probe struct {
	m        *machine
	at       stage
	name     string // for a topic, a group or a transactional id
	oldTopic string
	brokers  int // that run
}

// send returns the response, and the first error code in it.
func send[R kmsg.Response](p probe, req kmsg.Request) (R, error) {
	resp := req.ResponseKind().(R)
	c, err := p.m.host.Dial(context.Background(), p.m.address(kafkaPort))
	if err != nil {
		return resp, err
	}
	defer c.Close()

	body, err := roundTrip(c, req, patientTimeout)
	if err == nil {
		err = resp.ReadFrom(body)
	}
	if err != nil {
		return resp, err
	}
	return resp, firstErrorIn(reflect.ValueOf(resp).Elem())
}

func firstErrorIn(v reflect.Value) error {
	var parts []reflect.Value
	switch v.Kind() {
	case reflect.Struct:
		if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 {
			return kerr.ErrorForCode(int16(code.Int()))
		}
		for _, field := range v.Fields() {
			parts = append(parts, field)
		}
	case reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, v.Index(i))
		}
	}

	for _, part := range parts {
		if err := firstErrorIn(part); err != nil {
			return err
		}
	}
	return nil
}

// sendRetriable is for requests that clients repeat as a matter of course, such as those that only the coordinator serves.
func sendRetriable(p probe, req kmsg.Request) error {
	if _, err := send[kmsg.Response](p, req); !kerr.IsRetriable(err) {
		return err
	}
	return nil
}

// create creates a topic, and checks that it has an id and its replication factor. Early clients only validate most of their
// topics, because hundreds would make the test slow.
func (p probe) create(t kmsg.CreateTopicsRequestTopic, factor int16) error {
	req := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: int32(patientTimeout.Milliseconds()), ValidateOnly: p.at == early && factor > 1}
	t.Topic = p.name + t.Topic
	req.Topics = append(req.Topics, t)

	resp, err := send[*kmsg.CreateTopicsResponse](p, req)
	if err != nil {
		return err
	}
	if got := resp.Topics[0]; got.ReplicationFactor != factor || !req.ValidateOnly && got.TopicID == [16]byte{} {
		return fmt.Errorf("the topic has replication factor %d and id %x", got.ReplicationFactor, got.TopicID)
	}
	return nil
}

func (p probe) checkBrokers(listed int) error {
	if p.at == served && listed != p.brokers {
		return fmt.Errorf("%d brokers are listed, and %d are ready", listed, p.brokers)
	}
	return nil
}

var firstRequests = map[string]func(probe) error{
	"CreateTopics with three replicas": func(p probe) error {
		configs := []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new("2")}}
		return p.create(kmsg.CreateTopicsRequestTopic{Topic: "-three", NumPartitions: 1, ReplicationFactor: 3, Configs: configs}, 3)
	},
	"CreateTopics with one replica and LogAppendTime": func(p probe) error {
		configs := []kmsg.CreateTopicsRequestTopicConfig{{Name: "message.timestamp.type", Value: new("LogAppendTime")}}
		return p.create(kmsg.CreateTopicsRequestTopic{Topic: "-one", NumPartitions: 1, ReplicationFactor: 1, Configs: configs}, 1)
	},
	"CreateTopics with an assignment": func(p probe) error {
		last := int32(p.m.r.plan.brokers())
		assignment := []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{last, 1}}}
		return p.create(kmsg.CreateTopicsRequestTopic{Topic: "-assigned", NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: assignment}, 2)
	},
	"CreatePartitions with an assignment": func(p probe) error {
		if err := p.create(kmsg.CreateTopicsRequestTopic{Topic: "-grown", NumPartitions: 1, ReplicationFactor: 1}, 1); err != nil {
			return err
		}

		assignment := []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{int32(p.m.r.plan.brokers())}}}
		_, err := send[kmsg.Response](p, &kmsg.CreatePartitionsRequest{Version: 3, TimeoutMillis: int32(patientTimeout.Milliseconds()), ValidateOnly: true,
			Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: p.name + "-grown", Count: 2, Assignment: assignment}}})
		return err
	},
	"ApiVersions": func(p probe) error {
		resp, err := send[*kmsg.ApiVersionsResponse](p, &kmsg.ApiVersionsRequest{Version: 4, ClientSoftwareName: "test", ClientSoftwareVersion: "1"})
		if err != nil {
			return err
		}

		for _, api := range kafkawire.Served() {
			offered := func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == api.Key && k.MaxVersion == api.Max }
			byID := api.Key == kmsg.Fetch.Int16() || api.Key == kmsg.OffsetCommit.Int16()
			if (api.NeedsNoBroker || byID) && !slices.ContainsFunc(resp.ApiKeys, offered) {
				return fmt.Errorf("%s %d is not offered", api.Name, api.Max)
			}
		}
		if !slices.ContainsFunc(resp.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.Name == "group.version" }) {
			return errors.New("group.version is off")
		}
		return nil
	},
	"Metadata of all topics": func(p probe) error {
		resp, err := send[*kmsg.MetadataResponse](p, &kmsg.MetadataRequest{Version: 12})
		if err != nil && !errors.Is(err, kerr.LeaderNotAvailable) {
			return err
		}

		if len(resp.Brokers) == 0 {
			return errors.New("no broker is listed")
		}
		if p.oldTopic != "" && !slices.ContainsFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return *t.Topic == p.oldTopic }) {
			return fmt.Errorf("topic %s is not listed", p.oldTopic)
		}
		return p.checkBrokers(len(resp.Brokers))
	},
	"DescribeCluster": func(p probe) error {
		resp, err := send[*kmsg.DescribeClusterResponse](p, &kmsg.DescribeClusterRequest{Version: 1, EndpointType: 1})
		if err != nil {
			return err
		}

		if len(resp.Brokers) == 0 {
			return errors.New("no broker is listed")
		}
		return p.checkBrokers(len(resp.Brokers))
	},
	"DescribeConfigs of the broker": func(p probe) error {
		_, err := send[kmsg.Response](p, &kmsg.DescribeConfigsRequest{Version: 4,
			Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: p.m.String()}}})
		return err
	},
	"AlterClientQuotas": func(p probe) error {
		_, err := send[kmsg.Response](p, &kmsg.AlterClientQuotasRequest{Version: 1, Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: &p.name}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1 << 20}}}}})
		return err
	},
	"CreateAcls": func(p probe) error {
		if !p.m.r.plan.Authorizer {
			return nil
		}

		_, err := send[kmsg.Response](p, &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "guarded", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:" + p.name, Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow}}})
		return err
	},
	"ListGroups": func(p probe) error {
		return sendRetriable(p, &kmsg.ListGroupsRequest{Version: 4})
	},
	"StreamsGroupHeartbeat": func(p probe) error {
		topology := &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0", SourceTopics: []string{"auto"}}}}
		return sendRetriable(p, &kmsg.StreamsGroupHeartbeatRequest{Group: p.name + "-streams", MemberID: "m", RebalanceTimeoutMillis: 1000, ProcessID: &p.name,
			Topology: topology, ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{}})
	},
	"Metadata that creates a topic": func(p probe) error {
		return sendRetriable(p, &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("auto")}}})
	},
	"InitProducerId": func(p probe) error {
		_, err := send[kmsg.Response](p, &kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1})
		return err
	},
	"InitProducerId of a transaction": func(p probe) error {
		return sendRetriable(p, &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &p.name, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1})
	},
	"FindCoordinator of a transaction": func(p probe) error {
		return sendRetriable(p, &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorType: 1, CoordinatorKeys: []string{p.name}})
	},
	"FindCoordinator of a group": func(p probe) error {
		return sendRetriable(p, &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{p.name}})
	},
	"OffsetFetch": func(p probe) error {
		return sendRetriable(p, &kmsg.OffsetFetchRequest{Version: 7, Group: p.name})
	},
	"ConsumerGroupHeartbeat": func(p probe) error {
		return sendRetriable(p, &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: p.name + "-consumer", MemberID: "m", RebalanceTimeoutMillis: 1000,
			SubscribedTopicNames: []string{"auto"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}})
	},
	"ShareGroupHeartbeat": func(p probe) error {
		return sendRetriable(p, &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: p.name + "-share", MemberID: "m", SubscribedTopicNames: []string{"auto"}})
	},
}

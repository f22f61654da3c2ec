package server

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
	"lockstep/proxy/upstream"
)

// Metadata 0 to 13.
//
// The response is built from the View, and the broker's authorizer decides what the client may see. Deviations from
// Kafka:
//   - Leader epochs follow the terms of the Raft groups, so they may rise by more than one.
//   - A topic that awaits adoption is LEADER_NOT_AVAILABLE, which clients retry. So is any unknown topic until this
//     node has heard from the catalog's leader.
//   - A topic that is written again under its clients has partitions without leaders or replicas.
//   - An auto-created topic is shown with its leaders if it has them within autoCreateWait, unless it was recreated.
//   - If the authorization probe fails, the connection is closed, so that the client tries another node. A client that
//     knows no topics yet, and names some, first gets LEADER_NOT_AVAILABLE if the broker is down.
//   - A node that is still starting closes the connection if all topics are asked for, because its list may lack some.
//   - A node that cannot reach the catalog's leader responds with what it knows, and closes the connection.
func metadata(r *request, req *kmsg.MetadataRequest) (kmsg.Response, error) {
	if invalidNames(r.Version, req) {
		return invalidMetadata(req), nil
	}
	if err := r.AwaitStart(); err != nil && asksForAll(r.Version, req) {
		return nil, err
	}
	r.Cluster.AwaitNewLeaders(r.Context)
	v := r.viewToList(namesInMetadata(r.Version, req))
	asked := askedTopics(v, r.Version, req)
	if asked.all {
		asked.names = r.allTopics(v)
	}
	allowed := r.mayDescribe(asked.names, asked.all)
	silent := allowed.Unknown()
	if silent != nil && (asked.all || r.c.knowsTopics || !upstream.IsFault(silent)) {
		// Without a response a client keeps its known leaders, and asks another node. LEADER_NOT_AVAILABLE would make it forget
		// them, and omitting a topic would imply that it does not exist. A new client does get a response, because some libraries
		// conclude from a closed connection that this is not a broker.
		return nil, r.BrokerFailed(silent)
	}
	r.c.knowsTopics = r.c.knowsTopics || silent == nil && len(asked.names) > 0
	created := map[string]error{}
	if !asked.all && !asked.byID && r.mayAutoCreate(v, req) {
		created = r.autoCreate(missingTopics(v, asked.names, allowed))
		v = r.Cluster.View()
	}

	resp := r.hideFromFranzGo(v, metadataOfCluster(v, r.Listener))
	if len(resp.Brokers) == 0 {
		resp.Brokers = r.onlyThisNode(v)
	}
	if req.IncludeClusterAuthorizedOperations {
		var err error
		if resp.AuthorizedOperations, err = r.May().ClusterOperations(r.Context); err != nil {
			return nil, r.BrokerFailed(err)
		}
	}
	nodes := v.LiveNodes(r.Listener)
	resp.Topics = make([]kmsg.MetadataResponseTopic, 0, len(asked.names)+len(asked.unknown))
	resp.Topics = append(resp.Topics, asked.unknown...)
	for _, name := range asked.names {
		if may := allowed.May(rights.Describe, name); !may.Yes() {
			if !asked.all {
				resp.Topics = append(resp.Topics, asked.unseen(v, name, may.Code(kerr.LeaderNotAvailable)))
			}
			continue
		}
		t := metadataTopic(v, nodes, name, created)
		r.saveEpochsForLeaders(v.Shown(name), t.Partitions)
		if req.IncludeTopicAuthorizedOperations && !rights.IsRefusal(t.ErrorCode) {
			t.AuthorizedOperations = allowed.Operations(name)
		}
		resp.Topics = append(resp.Topics, t)
	}
	if silent != nil {
		return resp, r.CloseAfterReply(silent)
	}
	if !asked.all { // some clients list all topics every few seconds
		r.c.noteLeaders(resp.Topics)
	}
	return resp, r.RedirectIfOutOfTouch(v)
}

// mayAutoCreate reports whether the request may create the topics that it names and that are missing.
func (r *request) mayAutoCreate(v *proxy.View, req *kmsg.MetadataRequest) bool {
	mayCreate := r.Version < 4 || req.AllowAutoTopicCreation // up to version 3 a client cannot opt out
	return mayCreate && v.CatalogReady && r.c.srv.cfg.Topics.AutoCreate
}

// mayDescribe returns the client's permissions on the topics that it has named, or on those of a listing.
func (r *request) mayDescribe(names []string, listing bool) rights.Topics {
	if listing {
		return r.May().ListedTopics(r.Context, names)
	}
	return r.May().Topics(r.Context, names)
}

func metadataOfCluster(v *proxy.View, listener string) *kmsg.MetadataResponse {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID = new(v.ClusterID)
	resp.ControllerID = -1
	resp.AuthorizedOperations = rights.NoOperations
	nodes := v.LiveNodes(listener)
	for _, n := range v.Nodes {
		ep, live := nodes[n.ID]
		if !live {
			continue
		}
		resp.Brokers = append(resp.Brokers, shownBroker(n, ep))
		if n.ID == v.Controller {
			resp.ControllerID = n.ID
		}
	}
	return resp
}

func shownBroker(n proxy.Node, at proxy.Endpoint) kmsg.MetadataResponseBroker {
	b := kmsg.NewMetadataResponseBroker()
	b.NodeID = n.ID
	b.Host = at.Host
	b.Port = at.Port
	if n.Rack != "" {
		b.Rack = new(n.Rack)
	}
	return b
}

// onlyThisNode is the list of brokers while the node has not replayed the catalog. Kafka never sends an empty list, after which a
// client would know no broker to ask. Closing the connection is no alternative, since franz-go does not retry its first request.
func (r *request) onlyThisNode(v *proxy.View) []kmsg.MetadataResponseBroker {
	for _, l := range r.c.srv.cfg.Listeners {
		if l.Name == r.Listener && l.Advertised.Host != "" {
			return []kmsg.MetadataResponseBroker{shownBroker(proxy.Node{ID: v.Self}, l.Advertised)}
		}
	}
	return nil
}

// metadataSize is about how many bytes a response takes, so that a large one is not copied
// again and again while it grows.
func metadataSize(resp *kmsg.MetadataResponse) int {
	n := 1 << 10
	for i := range resp.Topics {
		t := &resp.Topics[i]
		n += 48
		if t.Topic != nil {
			n += len(*t.Topic)
		}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			n += 28 + 4*(len(p.Replicas)+len(p.ISR)+len(p.OfflineReplicas))
		}
	}
	return n
}

// autoCreate creates the topics that the client may create, and returns the outcomes.
func (r *request) autoCreate(names []string) map[string]error {
	if len(names) == 0 {
		return nil
	}
	allowed := r.May().CreateTopics(r.Context, names, r.BrokerTimeout)
	created := r.c.srv.auto.ensure(r.Context, slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !allowed.Of(name).Yes() }))
	for _, name := range names {
		if p := allowed.Of(name).Problem(); p != nil {
			created[name] = p
		}
	}
	return created
}

// missingTopics returns the topics that do not exist, could exist, and are not hidden from the client.
func missingTopics(v *proxy.View, names []string, allowed rights.Topics) []string {
	var missing []string
	for _, name := range names {
		if v.Topics.Named(name) != nil || v.Awaits(name) {
			continue
		}
		if !allowed.May(rights.Describe, name).Yes() {
			continue
		}
		if kafkawire.TopicNameProblem(name) == "" && !kafkawire.IsInternalTopic(name) {
			missing = append(missing, name)
		}
	}
	return missing
}

func metadataTopic(v *proxy.View, nodes map[int32]proxy.Endpoint, name string, created map[string]error) kmsg.MetadataResponseTopic {
	mt := kmsg.NewMetadataResponseTopic()
	mt.Topic = new(name)
	mt.AuthorizedOperations = rights.NoOperations
	t := v.Shown(name)
	if rewritten, found := v.Adoption.Rewritten[name]; found && t == nil {
		mt.TopicID = rewritten.KafkaID
		mt.Partitions = offlinePartitions(rewritten.Partitions)
		return mt
	}
	if _, awaited := created[name]; awaited && t != nil && t.Recreated {
		// Batches for the deleted topic may wait behind this request. If Java learns the new id before they are refused, its next
		// batch overtakes them, and it retries them until they expire.
		t = nil
	}
	if t == nil {
		mt.ErrorCode = missingTopicCode(v, name, created)
		return mt
	}
	mt.TopicID = t.KafkaID
	mt.IsInternal = name == proxy.OffsetsTopic
	mt.Partitions = make([]kmsg.MetadataResponseTopicPartition, 0, len(t.Partitions))
	for i, p := range t.Partitions {
		mp := kmsg.NewMetadataResponseTopicPartition()
		mp.Partition = int32(i)
		mp.Leader = p.ShownLeader()
		mp.LeaderEpoch = t.LeaderEpoch(int32(i))
		if _, ok := nodes[mp.Leader]; !ok {
			mp.Leader = -1
			mp.ErrorCode = kerr.LeaderNotAvailable.Code
		}
		mp.Replicas, mp.ISR = p.AsShown() // shared with the View, which is immutable
		for _, id := range mp.Replicas {
			if !slices.ContainsFunc(v.Nodes, func(n proxy.Node) bool { return n.ID == id && n.Alive }) {
				mp.OfflineReplicas = append(mp.OfflineReplicas, id)
			}
		}
		mt.Partitions = append(mt.Partitions, mp)
	}
	return mt
}

func offlinePartitions(count int) []kmsg.MetadataResponseTopicPartition {
	all := make([]kmsg.MetadataResponseTopicPartition, count)
	for n := range all {
		all[n] = kmsg.MetadataResponseTopicPartition{Partition: int32(n), Leader: -1, LeaderEpoch: -1, ErrorCode: kerr.LeaderNotAvailable.Code}
	}
	return all
}

// saveEpochsForLeaders shows librdkafka one epoch less for a partition without a leader. It may get its leader in the same
// term, for example when the leader's broker has restarted. librdkafka 2.4.0 to 2.6.1 would never accept that leader if it had
// already seen the epoch. Every release ignores an epoch below the one that it has.
func (r *request) saveEpochsForLeaders(t *proxy.Topic, shown []kmsg.MetadataResponseTopicPartition) {
	if t == nil || !r.isFrom(client.Librdkafka) {
		return
	}
	for i := range shown {
		if shown[i].Leader < 0 && t.Partitions[i].EpochRise > 0 {
			shown[i].LeaderEpoch--
		}
	}
}

func missingTopicCode(v *proxy.View, name string, created map[string]error) int16 {
	err, tried := created[name]
	var ke *proxy.KafkaError
	switch {
	case kafkawire.TopicNameProblem(name) != "":
		return kerr.InvalidTopicException.Code
	case errors.As(err, &ke) && ke.Code != kerr.TopicAlreadyExists.Code && ke.Code != kerr.NotController.Code:
		return ke.Code
	case tried, v.MayLack(name):
		return kerr.LeaderNotAvailable.Code
	}
	return kerr.UnknownTopicOrPartition.Code
}

// topicsAsked are the topics that a Metadata request is about.
type topicsAsked struct {
	names   []string // each once
	all     bool
	byID    bool                         // the request has their ids; all names are of the View
	unknown []kmsg.MetadataResponseTopic // entries for ids that no topic has
}

func asksForAll(version int16, req *kmsg.MetadataRequest) bool {
	return req.Topics == nil || version == 0 && len(req.Topics) == 0
}

func askedTopics(v *proxy.View, version int16, req *kmsg.MetadataRequest) (a topicsAsked) {
	if asksForAll(version, req) {
		return topicsAsked{all: true}
	}
	// If a request has an id, its names do not count (KafkaApis.handleTopicMetadataRequest).
	a.byID = slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.TopicID != proxy.NoTopicID })
	type asked struct {
		name string
		id   [16]byte
	}
	seen := make(map[asked]bool, len(req.Topics))
	for _, t := range req.Topics {
		key := asked{id: t.TopicID}
		if t.Topic != nil && !a.byID {
			key.name = *t.Topic
		}
		if seen[key] || a.byID && t.TopicID == proxy.NoTopicID {
			continue
		}
		seen[key] = true
		switch topic := v.ShownByID(t.TopicID); {
		case !a.byID:
			a.names = append(a.names, key.name)
		case topic != nil:
			a.names = append(a.names, topic.Name)
		default:
			mt := kmsg.NewMetadataResponseTopic()
			mt.TopicID = t.TopicID
			mt.AuthorizedOperations = rights.NoOperations
			mt.ErrorCode = kerr.UnknownTopicID.Code
			if v.MayLackID(t.TopicID) {
				mt.ErrorCode = kerr.LeaderNotAvailable.Code
			}
			a.unknown = append(a.unknown, mt)
		}
	}
	return a
}

// unseen builds the entry for a topic that the client may not describe, or that could not be authorized. It echoes only the name
// or id that the client sent.
func (a *topicsAsked) unseen(v *proxy.View, name string, code int16) kmsg.MetadataResponseTopic {
	mt := kmsg.NewMetadataResponseTopic()
	mt.AuthorizedOperations = rights.NoOperations
	mt.ErrorCode = code
	if a.byID {
		mt.TopicID = v.Shown(name).KafkaID
	} else {
		mt.Topic = new(name)
	}
	return mt
}

// invalidNames reports whether a request of version 10 or 11 names a topic by its id. These
// versions have ids in responses only.
func invalidNames(version int16, req *kmsg.MetadataRequest) bool {
	return (version == 10 || version == 11) && slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool {
		return t.Topic == nil || t.TopicID != proxy.NoTopicID
	})
}

// invalidMetadata refuses a request as Kafka does (MetadataRequest.getErrorResponse).
func invalidMetadata(req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ControllerID = -1
	resp.AuthorizedOperations = rights.NoOperations
	for _, t := range req.Topics {
		mt := kmsg.NewMetadataResponseTopic()
		mt.Topic = t.Topic
		mt.TopicID = t.TopicID
		mt.ErrorCode = kerr.InvalidRequest.Code
		mt.AuthorizedOperations = rights.NoOperations
		if mt.Topic == nil {
			mt.Topic = new("")
		}
		resp.Topics = append(resp.Topics, mt)
	}
	return resp
}

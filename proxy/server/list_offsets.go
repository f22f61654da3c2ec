package server

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// Timestamps that stand for an offset in ListOffsets.
const (
	latestTimestamp        = -1 // LATEST_TIMESTAMP
	earliestTimestamp      = -2 // EARLIEST_TIMESTAMP
	maxTimestamp           = -3 // MAX_TIMESTAMP (KIP-734)
	earliestLocalTimestamp = -4 // EARLIEST_LOCAL_TIMESTAMP (KIP-405)
	pendingUploadTimestamp = -6 // EARLIEST_PENDING_UPLOAD_TIMESTAMP (KIP-1023)
)

// ListOffsets 1 to 11.
//
// The local broker is asked for the partitions that this node leads. The others get NOT_LEADER_OR_FOLLOWER. Leader
// epochs are -1 both ways. With linearizable reads a majority first confirms that this node leads, except for the
// earliest offsets. Deviation from Kafka: the replica id is ignored, because followers see more than clients.
// Some releases of kafka-python send 0.
func (s *Server) listOffsets(r *client.Request, req *kmsg.ListOffsetsRequest) (kmsg.Response, error) {
	resp := &offsetsResponse{kmsg.NewPtrListOffsetsResponse(), make(map[string]int, len(req.Topics))}
	listOwnOffsets(r, req, resp)
	refused := s.refusedOffsets(r, req)
	kept := trimmedLogs(r, req)
	brokerReq := *req
	brokerReq.Topics = nil
	brokerReq.ReplicaID = -1
	brokerReq.SetVersion(min(r.Version, 9)) // 10 and 11 are about tiered storage
	for _, t := range req.Topics {
		var parts []kmsg.ListOffsetsRequestTopicPartition
		for _, p := range t.Partitions {
			if code := refused[partitionKey{t.Topic, p.Partition}]; code != 0 {
				resp.add(t.Topic, unknownOffset(p.Partition, code))
				continue
			}
			if p.Timestamp == pendingUploadTimestamp {
				brokerReq.SetVersion(r.Version)
			}
			p.CurrentLeaderEpoch = -1
			parts = append(parts, p)
		}
		t.Partitions = parts
		if len(parts) > 0 {
			brokerReq.Topics = append(brokerReq.Topics, t)
		}
	}
	if len(brokerReq.Topics) == 0 {
		return resp.ListOffsetsResponse, nil
	}
	got, err := r.Ask[*kmsg.ListOffsetsResponse](&brokerReq)
	if err != nil {
		r.NoteBroker(err)
		resp.refuseAll(&brokerReq, kerr.NotLeaderForPartition.Code)
		return resp.ListOffsetsResponse, nil
	}
	s.correctSearches(r, req, got)
	hideUnfinishedGaps(r, req, got)
	for _, t := range got.Topics {
		for _, p := range t.Partitions {
			p.LeaderEpoch = -1
			p.ErrorCode = brokerCode(p.ErrorCode)
			p.UnknownTags = kmsg.Tags{}
			log, trimmed := kept[partitionKey{t.Topic, p.Partition}]
			hidden := log.start > 0 && p.Offset < log.start || log.fillers && kafkawire.MayFindFiller(p.Timestamp)
			searchedByTime := trimmed && log.timestamp >= 0 && p.ErrorCode == 0
			if searchedByTime && hidden && s.cfg.SearchByTime != nil {
				s.searchAgain(r, req, log, &p)
			}
			if p.ErrorCode == 0 && p.Offset >= 0 { // the broker may still have deleted records
				p.Offset = max(p.Offset, log.start)
			}
			resp.add(t.Topic, p)
		}
	}
	return resp.ListOffsetsResponse, nil
}

// trimmedLog is a partition of which the broker may have more than clients see, with the requested timestamp.
type trimmedLog struct {
	topic     *proxy.Topic
	start     int64 // committed
	timestamp int64
	fillers   bool // the search may end at a filler
}

// trimmedLogs returns the partitions whose result may need raising to the committed log start offset: logs that start above 0,
// for which the request wants the earliest offset, a timestamp or the last stable offset. It also returns those in which
// the broker may find a filler.
func trimmedLogs(r *client.Request, req *kmsg.ListOffsetsRequest) map[partitionKey]trimmedLog {
	v := r.Cluster.View()
	kept := make(map[partitionKey]trimmedLog)
	for _, t := range req.Topics {
		topic := v.Topics.Named(t.Topic)
		for _, p := range t.Partitions {
			stable := p.Timestamp == latestTimestamp && req.IsolationLevel == kafkawire.ReadCommitted
			earliest := p.Timestamp == earliestTimestamp || p.Timestamp == earliestLocalTimestamp
			mayNeedRaising := earliest || p.Timestamp >= 0 || stable
			if !topic.Has(p.Partition) || !mayNeedRaising {
				continue
			}
			fillers := kafkawire.MayFindFiller(p.Timestamp) && r.Settings.MayHaveFillers(topic)
			if start := r.Cluster.LogStart(topic.At(p.Partition)); start > 0 || fillers {
				kept[partitionKey{t.Topic, p.Partition}] = trimmedLog{topic, start, p.Timestamp, fillers}
			}
		}
	}
	return kept
}

// refusedOffsets returns the errors of the partitions for which the broker is not asked. A client that may not describe
// a topic gets only the authorization error.
func (s *Server) refusedOffsets(r *client.Request, req *kmsg.ListOffsetsRequest) map[partitionKey]int16 {
	v := r.ViewServing(r.Cluster.View, client.PartitionsOf(req))
	refused := make(map[partitionKey]int16)
	var led, atEnd []partitionKey
	var ids, endIDs []proxy.TopicPartition
	hosts := r.May().Hosts(r.Context)
	for _, t := range req.Topics {
		barred := hosts.Topic(rights.Describe, t.Topic).Code(kerr.NotLeaderForPartition)
		for _, p := range t.Partitions {
			key := partitionKey{t.Topic, p.Partition}
			topic, code := v.Serves(t.Topic, p.Partition)
			switch {
			case barred != 0:
				refused[key] = barred
			case code != 0:
				refused[key] = code
			case (p.Timestamp >= 0 || p.Timestamp == maxTimestamp) && s.cfg.BrokerDefects().NoTimeSearch:
				refused[key] = kerr.UnsupportedForMessageFormat.Code // Kafka's error for a log without timestamps
			case p.Timestamp == earliestTimestamp || p.Timestamp == earliestLocalTimestamp:
			case s.cfg.LinearizableReads || !r.Cluster.Leads(topic.At(p.Partition)):
				led = append(led, key)
				ids = append(ids, topic.At(p.Partition))
				fallthrough
			default:
				atEnd = append(atEnd, key)
				endIDs = append(endIDs, topic.At(p.Partition))
			}
		}
	}
	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()
	if len(ids) > 0 {
		for i, ok := range r.Cluster.Confirmed(ctx, r.Arrived, ids) {
			if !ok {
				refused[led[i]] = kerr.NotLeaderForPartition.Code
			}
		}
	}
	for _, i := range r.Cluster.AwaitBroker(ctx, endIDs, 0) {
		refused[atEnd[i]] = kerr.NotLeaderForPartition.Code
	}
	var names []string
	for key := range refused {
		names = append(names, key.topic)
	}
	allowed := r.May().Topics(r.Context, names)
	for key, code := range refused {
		refused[key] = cmp.Or(allowed.May(rights.Describe, key.topic).Code(kerr.NotLeaderForPartition), code)
	}
	return refused
}

func (r *offsetsResponse) refuseAll(req *kmsg.ListOffsetsRequest, code int16) {
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			r.add(t.Topic, unknownOffset(p.Partition, code))
		}
	}
}

func unknownOffset(partition int32, code int16) kmsg.ListOffsetsResponseTopicPartition {
	p := kmsg.NewListOffsetsResponseTopicPartition() // its offset is -1
	p.Partition = partition
	p.ErrorCode = code
	return p
}

// offsetsResponse builds a response in which each topic appears once.
type offsetsResponse struct {
	*kmsg.ListOffsetsResponse
	at map[string]int // in Topics
}

func (r *offsetsResponse) add(topic string, p kmsg.ListOffsetsResponseTopicPartition) {
	i, ok := r.at[topic]
	if !ok {
		i = len(r.Topics)
		r.at[topic] = i
		r.Topics = append(r.Topics, kmsg.ListOffsetsResponseTopic{Topic: topic})
	}
	r.Topics[i].Partitions = append(r.Topics[i].Partitions, p)
}

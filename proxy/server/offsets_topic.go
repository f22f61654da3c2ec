package server

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/memory"
	"lockstep/proxy/rights"
)

// The node serves proxy.OffsetsTopic itself. The broker's own topic of that name is unrelated.

// maxOffsetsWait bounds a long poll, which blocks the connection's reader and so hides a client's disconnect.
const maxOffsetsWait = 5 * time.Second

// allTopics returns all topic names, sorted. As in Kafka, __consumer_offsets is listed once a group exists.
func (r *request) allTopics(v *proxy.View) []string {
	names := v.Topics.Names()
	if r.Cluster.HasGroups() {
		names = append(names, proxy.OffsetsTopic)
	}
	names = slices.AppendSeq(names, maps.Keys(v.Adoption.Rewritten))
	slices.Sort(names)
	return slices.Compact(names)
}

// offsetsLog returns the log if the client has the permission and this node serves the log, else the error.
func offsetsLog(r *client.Request, may rights.Decision, partition int32) (proxy.OffsetsLog, int16) {
	if code := cmp.Or(may.Code(kerr.NotLeaderForPartition), r.Cluster.View().ServesOffsets(partition)); code != 0 {
		return nil, code
	}
	if log := r.Cluster.OffsetsLog(); log != nil {
		return log, 0
	}
	return nil, kerr.NotLeaderForPartition.Code
}

// readOffsets serves a Fetch of __consumer_offsets. It waits for records only if the broker serves no other partition. It returns
// the max_wait_ms for those others, which leaveOutUnserved writes into the request.
func readOffsets(r *request, req kafkawire.FetchRequest, named namedTopics, parts fetchParts) (maxWaitMs int32) {
	maxWaitMs = req.MaxWaitMs
	i := slices.IndexFunc(parts, func(p fetchPart) bool { return p.name == proxy.OffsetsTopic && p.partition == 0 })
	if i < 0 {
		return maxWaitMs
	}
	p := &parts[i]
	log, code := offsetsLog(&r.Request, mayReadOffsets(r), 0)
	p.code = code
	if log == nil {
		return maxWaitMs
	}

	p.own = []byte{} // it no longer counts as served by the broker
	var wait time.Duration
	switch {
	case parts.any((*fetchPart).served): // the broker's wait would delay the next offset
		maxWaitMs = min(maxWaitMs, int32(maxEmptyPause.Milliseconds()))
	case req.MinBytes > 0 && !responseIsDue(named, parts):
		wait = min(time.Duration(maxWaitMs)*time.Millisecond, maxOffsetsWait)
	}

	batches, end, code := log.Read(r.Context, p.offset, min(p.limit, memory.MinFetch), wait)
	if code != 0 {
		p.code = code
		p.own = nil
		return maxWaitMs
	}
	p.own = append([]byte{}, batches...)
	p.ends = ends{end, end}
	return maxWaitMs
}

// pauseIfEmpty delays an empty response if the broker was asked not to wait, so that the client does not spin.
func (f *fetchState) pauseIfEmpty(resp *kmsg.FetchResponse) *kmsg.FetchResponse {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 || len(p.RecordBatches) > 0 {
				return resp
			}
		}
	}
	watch.Pause(f.r.Context, f.emptyPause)
	return resp
}

// listOwnOffsets serves ListOffsets for __consumer_offsets, and removes that topic from the request.
func listOwnOffsets(r *client.Request, req *kmsg.ListOffsetsRequest, resp *offsetsResponse) {
	var asked []kmsg.ListOffsetsRequestTopicPartition
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.ListOffsetsRequestTopic) bool {
		if t.Topic == proxy.OffsetsTopic {
			asked = append(asked, t.Partitions...)
		}
		return t.Topic == proxy.OffsetsTopic
	})
	if len(asked) == 0 {
		return
	}
	may := r.May().Topics(r.Context, []string{proxy.OffsetsTopic}).May(rights.Describe, proxy.OffsetsTopic)
	log, code := offsetsLog(r, may, 0)
	asked, _ = client.OnceEach(asked, func(p *kmsg.ListOffsetsRequestTopicPartition) int32 { return p.Partition })
	for _, p := range asked {
		out := unknownOffset(p.Partition, cmp.Or(code, r.Cluster.View().ServesOffsets(p.Partition)))
		switch {
		case out.ErrorCode != 0:
		case p.Timestamp == latestTimestamp:
			out.Offset = log.End()
		case p.Timestamp == earliestTimestamp || p.Timestamp == earliestLocalTimestamp:
			out.Offset = 0
		case p.Timestamp >= 0 || p.Timestamp == maxTimestamp:
			out.Offset, out.Timestamp = log.Search(p.Timestamp)
		}
		resp.add(proxy.OffsetsTopic, out)
	}
}

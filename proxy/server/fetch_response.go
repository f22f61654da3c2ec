package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/memory"
	"lockstep/proxy/rights"
	"lockstep/proxy/upstream"
)

// respondWhole handles a broker's response that was read completely. If this node has lost leadership, or is unsure of
// it after the process was suspended, the response is dropped: its high watermark may be stale.
func (f *fetchState) respondWhole(raw []byte, mem *memory.Hold, err error) {
	if err == nil && f.lostSince() {
		err = upstream.ErrLeadershipLost
	}
	var a patchedResponse
	if err == nil {
		if a, err = f.patchResponse(raw); err != nil {
			err = fmt.Errorf("%w: %w", upstream.ErrGarbage, err)
		}
	}
	if err != nil {
		mem.Release()
		f.reply(f.failed(err))
		return
	}
	if f.emptyPause > 0 && !a.records && a.first == 0 {
		f.r.Go(f.r.API, func() {
			watch.Pause(f.r.Context, f.emptyPause)
			f.passOn(a, raw, mem)
		})
		return
	}
	f.passOn(a, raw, mem)
}

func (f *fetchState) passOn(a patchedResponse, raw []byte, mem *memory.Hold) {
	if a.decoded == nil {
		f.relay(a.first, raw, mem)
		return
	}
	f.hideFillers(a.decoded)
	if a.outOfRange || a.passedOver {
		// These cases need another broker request, so they cannot run on this goroutine, which reads the broker's responses.
		// Release the memory first: a large response queued ahead may need it.
		mem.Release()
		f.emptyPause = 0 // respondWhole has paused
		f.r.Go(f.r.API, func() { f.reply(f.completed(a.decoded)) })
		return
	}
	f.r.Memory = mem
	f.reply(f.finishResponse(a.decoded))
}

// relay sends the broker's response without decoding it; code is its first error.
func (f *fetchState) relay(code int16, raw []byte, mem *memory.Hold) {
	raw, err := f.named.identifyFrame(raw)
	if err == nil {
		raw, err = f.session.RespondFrame(f.r.Version, raw)
	}
	if err != nil {
		f.r.slot.finish(0, nil, mem, err)
		return
	}
	f.r.relay(code, raw, mem)
}

// completed is finishResponse with all further requests to the broker that a response may need.
func (f *fetchState) completed(resp *kmsg.FetchResponse) *kmsg.FetchResponse {
	return f.pauseIfEmpty(f.withPassedOver(f.finishResponse(resp)))
}

// sameEncoding reports whether the broker's response differs from the client's at most in how it names topics.
func (f *fetchState) sameEncoding() bool {
	return f.version == min(f.r.Version, kafkawire.LastFetchByName)
}

// patchedResponse is what patchResponse found in the broker's response.
type patchedResponse struct {
	first      int16               // the first error in it
	records    bool                // a partition has records
	outOfRange bool                // an offset is out of range
	passedOver bool                // see fetchState.passedOver
	decoded    *kmsg.FetchResponse // nil if it can be passed on as it is
}

// patchResponse fixes error codes, epochs and offsets in place, and decodes the response only if more must change.
func (f *fetchState) patchResponse(raw []byte) (a patchedResponse, err error) {
	_, body, err := kafkawire.ParseResponseHeader(f.r.Key, f.version, raw)
	if err != nil {
		return a, err
	}
	decode, room := f.partial || !f.sameEncoding(), int(f.req.MaxBytes)-len(body)
	resp, err := kafkawire.WalkFetchResponse(f.version, body, func(p *kafkawire.FetchResponsePartition) {
		var asked *fetchPart
		if f.compacted || f.deleted || f.epochs || f.small {
			asked = f.find(string(p.Topic), p.Partition)
			decode = decode || len(p.Records) > 0 && f.mayHaveFillers(asked) && kafkawire.HasHidden(p.Records)
			if asked != nil {
				p.RaiseLogStart(asked.start)
				f.restoreAppendTime(asked, p.Records)
				_, oversized := kafkawire.Oversized(p.Records, asked.limit)
				decode = decode || oversized
				stable, end := p.Ends()
				a.passedOver = a.passedOver || p.ErrorCode() == 0 && f.passedOver(asked, p.Records, ends{stable, end}, room)
			}
		}
		asked.showEpoch(p.Records)
		a.records = a.records || len(p.Records) > 0
		code := p.ErrorCode()
		if a.first == 0 {
			a.first = code
		}
		switch code {
		case 0:
		case kerr.OffsetOutOfRange.Code:
			a.outOfRange = true
		default:
			p.SetErrorCode(brokerCode(code))
		}
		if p.PreferredReadReplica() >= 0 {
			p.SetPreferredReadReplica(-1)
		}
	})
	if err != nil || !decode && !a.outOfRange && !a.passedOver && resp.ErrorCode == 0 && resp.SessionID == 0 && !resp.Tagged {
		return a, err
	}
	a.decoded = kmsg.NewPtrFetchResponse()
	a.decoded.SetVersion(f.version)
	return a, kafkawire.ReadResponse(a.decoded, body)
}

// reply sends resp, in the client's version.
func (f *fetchState) reply(resp *kmsg.FetchResponse) {
	f.named.identify(resp)
	if !fetchWantsHints(f.r.Version, resp) {
		f.send(resp)
		return
	}
	f.r.replyWithHints(f.allowed, rights.Read, func(h *leaderHints) {
		h.addToFetch(resp)
		f.send(resp)
	})
}

func (f *fetchState) send(resp *kmsg.FetchResponse) {
	f.session.Respond(resp)
	f.r.Reply(resp)
}

// finishResponse removes the broker's own node ids and epochs from its response, verifies OFFSET_OUT_OF_RANGE, cuts oversized
// merged batches (fetch_cut.go), and adds the partitions that this node does not serve.
func (f *fetchState) finishResponse(resp *kmsg.FetchResponse) *kmsg.FetchResponse {
	if resp.ErrorCode != 0 { // the broker sees no fetch session, so the error is not about the client's
		return f.failed(upstream.ErrGarbage)
	}
	resp.SessionID, resp.Brokers, resp.UnknownTags = 0, nil, kmsg.Tags{}
	clean := kmsg.NewFetchResponseTopicPartition()
	for i := range resp.Topics {
		t := &resp.Topics[i]
		t.UnknownTags = kmsg.Tags{}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			asked := f.find(t.Topic, p.Partition)
			if p.ErrorCode = brokerCode(p.ErrorCode); p.ErrorCode == kerr.OffsetOutOfRange.Code {
				var start int64
				if p.ErrorCode, start = f.outOfRange(asked); start >= 0 {
					p.LogStartOffset = start
				}
			}
			if asked != nil && p.ErrorCode == 0 && p.LogStartOffset >= 0 {
				p.LogStartOffset = max(p.LogStartOffset, asked.start)
			}
			if asked != nil && p.ErrorCode == 0 && p.LastStableOffset >= 0 {
				p.LastStableOffset = max(p.LastStableOffset, asked.start)
			}
			f.restoreAppendTime(asked, p.RecordBatches)
			p.RecordBatches = f.shown(asked, asked.withinLimit(p.RecordBatches))
			p.PreferredReadReplica = -1
			p.DivergingEpoch, p.CurrentLeader, p.SnapshotID, p.UnknownTags = clean.DivergingEpoch, clean.CurrentLeader, clean.SnapshotID, kmsg.Tags{}
		}
	}
	return f.addOthers(resp)
}

// restoreAppendTime restores the timestamp type LogAppendTime, in place, in batches that lost it to compaction.
func (f *fetchState) restoreAppendTime(p *fetchPart, records []byte) {
	if len(records) > 0 && f.mayHaveFillers(p) && f.r.Settings.HasLogAppendTime(p.topic) {
		kafkawire.ShowLostAppendTime(records)
	}
}

// shown sets the timestamp type and leader epoch that consumers must see, in place.
func (f *fetchState) shown(p *fetchPart, records []byte) []byte {
	kafkawire.ShowBatches(records)
	p.showEpoch(records)
	return records
}

// batchEpoch returns the leader epoch of a partition's batches; p may be nil.
func (p *fetchPart) batchEpoch() int32 {
	if p == nil {
		return 0
	}
	return p.topic.BatchEpoch(p.partition)
}

// showEpoch sets the batches' leader epoch. It runs after kafkawire.ShowBatches, which sets it to 0.
func (p *fetchPart) showEpoch(records []byte) {
	if epoch := p.batchEpoch(); epoch != 0 {
		kafkawire.SetEpochs(records, epoch)
	}
}

// find returns the requested partition, nil if the broker responded with one that was not requested.
func (f *fetchState) find(topic string, partition int32) *fetchPart {
	if f.next < len(f.parts) { // brokers mostly keep the request's order
		if p := &f.parts[f.next]; p.partition == partition && p.name == topic {
			f.next++
			return p
		}
	}
	if f.places == nil {
		f.places = make(map[partitionKey]int, len(f.parts))
		for i := range f.parts {
			f.places[partitionKey{f.parts[i].name, f.parts[i].partition}] = i
		}
	}
	i, asked := f.places[partitionKey{topic, partition}]
	if !asked {
		return nil
	}
	f.next = i + 1
	return &f.parts[i]
}

// addOthers adds the partitions for which the broker was not asked to a response.
func (f *fetchState) addOthers(resp *kmsg.FetchResponse) *kmsg.FetchResponse {
	a := fetchReply{FetchResponse: resp}
	for i := range f.parts {
		switch p := &f.parts[i]; {
		case p.code != 0:
			a.add(p, p.code, unknownEnds)
		case p.replica != 0 || p.own != nil:
			a.add(p, 0, p.ends)
		}
	}
	return resp
}

// fetchReply builds a response in which each topic appears once.
type fetchReply struct {
	*kmsg.FetchResponse
	at map[string]int // in Topics; nil until add needs it
}

// emptyPartition returns a partition without records. Its lists are empty as Kafka's: some clients do not expect null.
func emptyPartition(partition int32, code int16, e ends) kmsg.FetchResponseTopicPartition {
	fp := kmsg.NewFetchResponseTopicPartition()
	fp.Partition, fp.ErrorCode = partition, code
	fp.HighWatermark, fp.LastStableOffset, fp.LogStartOffset, fp.PreferredReadReplica = e.end, e.stable, -1, -1
	fp.RecordBatches, fp.AbortedTransactions = []byte{}, []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	return fp
}

// add appends a partition that has no records from the broker.
func (r *fetchReply) add(p *fetchPart, code int16, e ends) {
	fp := emptyPartition(p.partition, code, e)
	if p.replica != 0 {
		fp.PreferredReadReplica = p.replica
	}
	if p.followed && code == kerr.OffsetOutOfRange.Code {
		fp.LogStartOffset = p.start // see outOfRange
	}
	if p.own != nil {
		fp.RecordBatches, fp.LogStartOffset = p.own, 0
	}
	if r.at == nil {
		r.at = make(map[string]int)
		for i := range r.Topics {
			r.at[r.Topics[i].Topic] = i
		}
	}
	i, ok := r.at[p.name]
	if !ok {
		i = len(r.Topics)
		r.at[p.name], r.Topics = i, append(r.Topics, kmsg.FetchResponseTopic{Topic: p.name})
	}
	r.Topics[i].Partitions = append(r.Topics[i].Partitions, fp)
}

// failed builds the response if the broker gave none. If a long poll ended because some partitions lost their leader
// here, the others are empty, without an error. After any other cause all get NOT_LEADER_OR_FOLLOWER.
func (f *fetchState) failed(cause error) *kmsg.FetchResponse {
	f.r.NoteBroker(cause)
	a := fetchReply{FetchResponse: kmsg.NewPtrFetchResponse()}
	v := f.r.Cluster.View()
	for i := range f.parts {
		p := &f.parts[i]
		if !p.served() {
			continue
		}
		code, e := kerr.NotLeaderForPartition.Code, unknownEnds
		if errors.Is(cause, upstream.ErrLeadershipLost) && f.r.stillServes(v, p) {
			// Send a high watermark: without one librdkafka would conclude that it has reached the end.
			ctx, cancel := context.WithTimeout(f.r.Context, endOffsetTimeout)
			if now, known := f.r.endsOf(ctx, p); known {
				code, e = 0, now
			}
			cancel()
		}
		a.add(p, code, e)
	}
	return f.addOthers(a.FetchResponse)
}

const endOffsetTimeout = 5 * time.Second

// outOfRange returns the error for an offset that the local broker does not have. OFFSET_OUT_OF_RANGE makes a consumer
// reset its position, so it must be true of the cluster and not only of one broker:
//
//   - Below the log start offset the records are deleted: the error is true.
//   - Up to the cluster's log end offset the broker only lags: the client retries after OFFSET_NOT_AVAILABLE.
//   - Beyond that the error is true once a majority confirms this leader. A follower cannot know: it may lag.
//
// start is the broker's log start offset if this node serves as a follower, else -1.
func (f *fetchState) outOfRange(p *fetchPart) (code int16, start int64) {
	if p == nil {
		return kerr.NotLeaderForPartition.Code, -1
	}
	ctx, cancel := context.WithTimeout(f.r.Context, endOffsetTimeout)
	defer cancel()
	first, err := f.logStart(ctx, p)
	switch {
	case err != nil:
		return kerr.NotLeaderForPartition.Code, -1
	case p.offset < first && p.followed:
		// Clients go back to the leader, whose log may start earlier, if they see that their
		// offset is below the start and above the high watermark, which is unknown
		// (FetchCollector, rdkafka_fetcher.c).
		return kerr.OffsetOutOfRange.Code, first
	case p.offset < first:
		return kerr.OffsetOutOfRange.Code, -1
	case p.followed:
		return kerr.OffsetNotAvailable.Code, -1
	}
	end, err := f.r.Cluster.EndOffset(ctx, p.topic, p.partition, false)
	if err == nil && p.offset > end {
		if !f.r.Cluster.Confirmed(ctx, f.r.Arrived, []proxy.TopicPartition{p.topic.At(p.partition)})[0] {
			return kerr.NotLeaderForPartition.Code, -1
		}
		end, err = f.r.Cluster.EndOffset(ctx, p.topic, p.partition, false)
	}
	switch {
	case err != nil:
		return kerr.NotLeaderForPartition.Code, -1
	case p.offset > end:
		return kerr.OffsetOutOfRange.Code, -1
	}
	return kerr.OffsetNotAvailable.Code, -1
}

// logStart asks the broker for a partition's log start offset, which a Fetch response with OFFSET_OUT_OF_RANGE lacks
// (UnifiedLog.read).
func (f *fetchState) logStart(ctx context.Context, p *fetchPart) (int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.SetVersion(1)
	req.ReplicaID = -1
	asked := kmsg.NewListOffsetsRequestTopicPartition()
	asked.Partition, asked.Timestamp, asked.CurrentLeaderEpoch = p.partition, earliestTimestamp, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: p.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
	resp, err := client.AskInternal[*kmsg.ListOffsetsResponse](ctx, &f.r.Request, req)
	if err != nil {
		return 0, err
	}
	for _, t := range resp.Topics {
		for _, part := range t.Partitions {
			if t.Topic == p.name && part.Partition == p.partition {
				return part.Offset, kerr.ErrorForCode(part.ErrorCode)
			}
		}
	}
	return 0, fmt.Errorf("list offsets of %s/%d: %w", p.name, p.partition, upstream.ErrGarbage)
}

// brokerCode translates the local broker's error about a partition that this node leads. The broker knows nothing of
// the cluster's leaders: "unknown", "not leader" and fenced epochs only mean that it is not ready, so the client must
// retry.
func brokerCode(code int16) int16 {
	switch code {
	case kerr.UnknownTopicOrPartition.Code, kerr.LeaderNotAvailable.Code, kerr.NotLeaderForPartition.Code,
		kerr.ReplicaNotAvailable.Code, kerr.FencedLeaderEpoch.Code, kerr.UnknownLeaderEpoch.Code, kerr.UnknownTopicID.Code:
		return kerr.NotLeaderForPartition.Code
	}
	return code
}

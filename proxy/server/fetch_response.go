package server

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy/memory"
	"lockstep/proxy/rights"
	"lockstep/proxy/upstream"
)

// respondWhole handles a broker's response that was read completely.
func (f *fetchState) respondWhole(raw []byte, mem *memory.Hold, err error) {
	a, err := f.acceptResponse(raw, err)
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

// acceptResponse patches the broker's response, or returns why it is dropped. If this node has lost leadership, or is unsure of it
// after the process was suspended, the response's high watermark may be stale.
func (f *fetchState) acceptResponse(raw []byte, readErr error) (patchedResponse, error) {
	if readErr != nil {
		return patchedResponse{}, readErr
	}
	if f.lostSince() {
		return patchedResponse{}, upstream.ErrLeadershipLost
	}
	a, err := f.patchResponse(raw)
	if err != nil {
		return patchedResponse{}, fmt.Errorf("%w: %w", upstream.ErrGarbage, err)
	}
	return a, nil
}

func (f *fetchState) passOn(a patchedResponse, raw []byte, mem *memory.Hold) {
	if a.decoded == nil {
		f.relay(a.first, raw, mem)
		return
	}
	f.hideFillers(a.decoded)
	if a.needsBroker() {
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
	reencode   bool                // partitions, records or the version must change, which no patch can do
	decoded    *kmsg.FetchResponse // nil if it can be passed on as it is
}

// needsBroker reports whether the client's response depends on another request to the broker.
func (a patchedResponse) needsBroker() bool { return a.outOfRange || a.passedOver }

// patchResponse corrects each partition in place, and decodes the response only if more must change.
func (f *fetchState) patchResponse(raw []byte) (a patchedResponse, err error) {
	_, body, err := kafkawire.ParseResponseHeader(f.r.Key, f.version, raw)
	if err != nil {
		return a, err
	}
	a.reencode = f.partial || !f.sameEncoding() || f.compacted && f.parts.any((*fetchPart).awaitsGap)
	room := int(f.req.MaxBytes) - len(body)
	resp, err := kafkawire.WalkFetchResponse(f.version, body, func(p *kafkawire.FetchResponsePartition) {
		a.first = cmp.Or(a.first, p.ErrorCode())
		a.outOfRange = a.outOfRange || p.ErrorCode() == kerr.OffsetOutOfRange.Code
		a.records = a.records || len(p.Records) > 0
		if asked := f.correct(p); asked != nil {
			f.noteRemainingWork(asked, p, room, &a)
		}
	})
	if err != nil {
		return a, err
	}

	hasBrokersFields := resp.ErrorCode != 0 || resp.SessionID != 0 || resp.Tagged
	if !a.reencode && !a.needsBroker() && !hasBrokersFields {
		return a, nil
	}
	a.decoded = kmsg.NewPtrFetchResponse()
	a.decoded.SetVersion(f.version)
	return a, kafkawire.ReadResponse(a.decoded, body)
}

// correct makes a partition of the broker's response true of the cluster, and not only of the broker. It works in place, and it
// sees every partition, whether the response is then relayed, decoded or streamed. Any correction that keeps the response's length
// and needs no further request belongs here. A streamed partition has no records yet, so mayStream must refuse a request whose
// records need more than kafkawire.FetchStream does.
//
// It returns the requested partition, or nil if the request has none that needs a closer look.
func (f *fetchState) correct(p *kafkawire.FetchResponsePartition) *fetchPart {
	p.SetErrorCode(brokerCode(p.ErrorCode()))
	p.SetPreferredReadReplica(-1)

	needsLookup := f.compacted || f.deleted || f.epochs || f.small
	if !needsLookup {
		return nil
	}
	asked := f.find(string(p.Topic), p.Partition)
	if asked == nil {
		return nil
	}
	p.RaiseLogStart(asked.start)
	f.restoreAppendTime(asked, p.Records)
	asked.showEpoch(p.Records)
	return asked
}

// noteRemainingWork notes in a what a partition needs that cannot be done in place. room is the unused part of the request's
// max_bytes.
func (f *fetchState) noteRemainingWork(asked *fetchPart, p *kafkawire.FetchResponsePartition, room int, a *patchedResponse) {
	if !a.reencode && len(p.Records) > 0 && f.mayHaveFillers(asked) {
		a.reencode = kafkawire.HasHidden(p.Records)
	}
	if _, oversized := kafkawire.Oversized(p.Records, asked.limit); oversized {
		a.reencode = true
	}
	if !a.passedOver && p.ErrorCode() == 0 {
		stable, end := p.Ends()
		a.passedOver = f.passedOver(asked, p.Records, ends{stable, end}, room)
	}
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

// finishResponse does what correct could not do before the response was decoded. It removes the broker's own node ids and epochs,
// verifies OFFSET_OUT_OF_RANGE, cuts oversized merged batches (fetch_cut.go), and adds the partitions that this node does not serve.
func (f *fetchState) finishResponse(resp *kmsg.FetchResponse) *kmsg.FetchResponse {
	if resp.ErrorCode != 0 { // the broker sees no fetch session, so the error is not about the client's
		return f.failed(upstream.ErrGarbage)
	}
	resp.SessionID = 0
	resp.Brokers = nil
	resp.UnknownTags = kmsg.Tags{}

	clean := kmsg.NewFetchResponseTopicPartition()
	for i := range resp.Topics {
		t := &resp.Topics[i]
		t.UnknownTags = kmsg.Tags{}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			asked := f.find(t.Topic, p.Partition)
			if p.ErrorCode == kerr.OffsetOutOfRange.Code {
				code, start := f.outOfRange(asked)
				p.ErrorCode = code
				if start >= 0 {
					p.LogStartOffset = start
				}
			}
			// hideFillers and withinLimit may make new batches, which correct has not seen.
			p.RecordBatches = f.shown(asked, asked.withinLimit(p.RecordBatches))

			p.DivergingEpoch = clean.DivergingEpoch
			p.CurrentLeader = clean.CurrentLeader
			p.SnapshotID = clean.SnapshotID
			p.UnknownTags = kmsg.Tags{}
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
		p := &f.parts[f.next]
		if p.partition == partition && p.name == topic {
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
		p := &f.parts[i]
		switch {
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
	fp.Partition = partition
	fp.ErrorCode = code
	fp.HighWatermark = e.end
	fp.LastStableOffset = e.stable
	fp.LogStartOffset = -1
	fp.PreferredReadReplica = -1
	fp.RecordBatches = []byte{}
	fp.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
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
		fp.RecordBatches = p.own
		fp.LogStartOffset = 0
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
		r.at[p.name] = i
		r.Topics = append(r.Topics, kmsg.FetchResponseTopic{Topic: p.name})
	}
	r.Topics[i].Partitions = append(r.Topics[i].Partitions, fp)
}

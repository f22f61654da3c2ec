package shareapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/memory"
)

// Quota is a client's consumer_byte_rate. A client that is above it gets no records.
type Quota struct {
	ThrottleMillis int32
	Count          func(bytes int)
}

// fetchState is one ShareFetch.
type fetchState struct {
	r     *client.Request
	req   *kmsg.ShareFetchRequest
	parts parts
	asked proxy.ShareFetch
	read  map[proxy.TopicPartition]*part
}

// Fetch serves ShareFetch 1 and 2. Deviations from Kafka: max_records is exact in both acquire modes, a batch is
// cut to the acquired records, and the first record ends the wait, whatever min_bytes says.
func (a *API) Fetch(r *client.Request, req *kmsg.ShareFetchRequest, quota Quota) (kmsg.Response, error) {
	c := a.connectionOf(r)
	resp := &kmsg.ShareFetchResponse{ThrottleMillis: quota.ThrottleMillis}
	wait := min(time.Duration(req.MaxWaitMillis)*time.Millisecond, maxWait)
	m, refused, err := admit(r, req.GroupID, req.MemberID)
	if err != nil {
		return nil, err
	}
	var s *session
	if refused = cmp.Or(refused, invalidFetch(req)); refused == nil {
		s, refused = a.sessionOf(r, c, m, req.ShareSessionEpoch)
	}
	f := &fetchState{r: r, req: req, asked: proxy.ShareFetch{MaxRecords: int64(req.MaxRecords), MaxWait: wait, OneNode: fetchesFromOneNode(r, req)}}
	if refused == nil {
		f.update(s)
		refused = a.charge(c, m, s)
	}
	if refused == errSessionLimit || refused == errSessionBytes { // clients ask again at once
		watch.Pause(r.Context, wait)
	}
	resp.ErrorCode, resp.ErrorMessage = refused.Wire()
	if refused != nil {
		return resp, nil
	}
	s.acknowledge(f.parts.all, req.IsRenewAck, req.ShareSessionEpoch)
	if quota.ThrottleMillis > 0 || req.MaxBytes <= 0 {
		f.asked.MaxRecords = 0
	}
	c.later(r, func(hurry <-chan struct{}) {
		f.asked.Hurry = hurry
		if req.ShareSessionEpoch != epochCloses && !req.IsRenewAck {
			a.deliver(c, s, f)
		}
		resp.AcquisitionLockTimeoutMillis = int32(s.LockDuration().Milliseconds())
		quota.Count(f.fill(resp))
		r.Reply(resp)
	})
	return nil, nil
}

// fetchesFromOneNode reports whether a client fetches from only one node at a time.
func fetchesFromOneNode(r *client.Request, req *kmsg.ShareFetchRequest) bool {
	const recordLimit = 1 // share.acquire.mode
	_, library := r.Producer.Get()
	return req.ShareAcquireMode == recordLimit || library == client.Librdkafka
}

func invalidFetch(req *kmsg.ShareFetchRequest) *proxy.KafkaError {
	if req.IsRenewAck && req.MaxBytes|req.MinBytes|req.MaxRecords|req.MaxWaitMillis != 0 {
		return proxy.Errorf(kerr.InvalidRequest, "maxBytes, minBytes, maxRecords and maxWaitMs must be set to 0 if isRenewAck is true.")
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if req.ShareSessionEpoch == epochOpens && len(p.AcknowledgementBatches) > 0 {
				return proxy.Errorf(kerr.InvalidRequest, "The first request of a share session cannot acknowledge records.")
			}
		}
	}
	return nil
}

// update adds the request's partitions to the session, removes the forgotten ones, and selects the partitions to read.
func (f *fetchState) update(s *session) {
	for i := range s.parts {
		f.parts.of(s.parts[i].place)
	}
	for _, t := range f.req.Topics {
		for _, asked := range t.Partitions {
			p := f.parts.of(place{t.TopicID, asked.Partition})
			for _, b := range asked.AcknowledgementBatches {
				p.acks = append(p.acks, ackBatch(b))
			}
		}
	}
	forgotten := make(map[place]bool)
	for _, t := range f.req.ForgottenTopicsData {
		for _, n := range t.Partitions {
			forgotten[place{t.TopicID, n}] = true
		}
	}
	f.parts.authorize(f.r)
	kept := slices.DeleteFunc(slices.Clone(f.parts.all), func(p *part) bool { return forgotten[p.place] })
	s.forget(func(p *part) bool { return forgotten[p.place] })
	s.keep(kept)
	f.read = make(map[proxy.TopicPartition]*part)
	for _, p := range kept {
		p.delivery.Code = p.code
		if p.code == 0 {
			f.read[p.at()] = p
			f.asked.Partitions = append(f.asked.Partitions, p.at())
		}
	}

	// As in Kafka, an unknown or denied partition does not shorten the wait of the others: its error lasts, and the client would spin.
	moved := slices.ContainsFunc(kept, func(p *part) bool { return p.code == kerr.NotLeaderForPartition.Code })
	if moved || len(f.read) == 0 {
		f.asked.MaxWait = min(f.asked.MaxWait, proxy.ErrorPause)
	}
}

// deliver acquires records, and the memory for their response.
func (a *API) deliver(c *connection, s *session, f *fetchState) {
	f.asked.MaxBytes = int(a.responses.Claim(&c.claim, f, int64(f.req.MaxBytes)))
	f.awaitBroker()
	bytes := 0
	for _, d := range s.Fetch(f.r.Context, f.asked) {
		f.read[d.Partition].delivery = d
		bytes += d.Bytes
	}
	defer a.responses.Responded(&c.claim, f, bytes)
	if bytes == 0 {
		return
	}
	if held, err := a.responses.Acquire(f.r.Context, int64(bytes)); err == nil {
		f.r.Memory = memory.NewHold(nil, memory.Part{Budget: a.responses.Budget, Bytes: held})
		return
	}
	for _, p := range f.read { // the connection has ended, and with it the locks
		p.delivery = proxy.Delivery{Code: kerr.NotLeaderForPartition.Code}
	}
}

// brokerWithin limits the wait for acknowledged records that the broker does not have yet.
const brokerWithin = 5 * time.Second

// awaitBroker lets a request see the records that were acknowledged before it, however short its own wait is.
func (f *fetchState) awaitBroker() {
	if f.asked.MaxRecords <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(f.r.Context, brokerWithin)
	defer cancel()
	f.r.Cluster.AwaitBroker(ctx, f.asked.Partitions, 0) // the share-partition reports a partition that cannot be read
}

// fill waits for the acknowledgements to commit, builds the response, and returns its record bytes. After a session's first
// response, unchanged partitions are omitted.
func (f *fetchState) fill(resp *kmsg.ShareFetchResponse) (bytes int) {
	news := slices.DeleteFunc(f.parts.all, func(p *part) bool {
		return f.req.ShareSessionEpoch != epochOpens && p.acked == nil && p.delivery.Code == 0 && len(p.delivery.Acquired) == 0
	})
	for _, of := range byTopic(news) {
		t := kmsg.ShareFetchResponseTopic{TopicID: of[0].topicID}
		for _, p := range of {
			one := kmsg.ShareFetchResponseTopicPartition{Partition: p.partition, ErrorCode: p.delivery.Code, Records: f.records(p), AcquiredRecords: f.acquired(p)}
			one.CurrentLeader.LeaderID = -1 // zero would name node 0
			one.CurrentLeader.LeaderEpoch = -1
			if p.acked != nil {
				one.AcknowledgeErrorCode = <-p.acked
			}
			t.Partitions = append(t.Partitions, one)
			bytes += len(one.Records)
		}
		resp.Topics = append(resp.Topics, t)
	}
	return bytes
}

// records returns the batches as every consumer sees them.
func (f *fetchState) records(p *part) []byte {
	records := make([]byte, 0, p.delivery.Bytes)
	for _, s := range p.delivery.Batches {
		records = kafkawire.AppendSelected(records, s.Batch, s.Wanted)
	}
	if len(records) > 0 && f.r.Settings.MayHaveFillers(p.topic) && f.r.Settings.HasLogAppendTime(p.topic) {
		kafkawire.ShowLostAppendTime(records)
	}
	kafkawire.ShowAppendTime(records)
	kafkawire.SetEpochs(records, p.topic.BatchEpoch(p.partition))
	return records
}

// acquired splits the acquired offset ranges into pieces of batch_size.
func (f *fetchState) acquired(p *part) (all []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord) {
	for _, a := range p.delivery.Acquired {
		step := cmp.Or(max(int64(f.req.BatchSize), 0), a.End-a.First)
		for first := a.First; first < a.End; first += step {
			all = append(all, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{FirstOffset: first, LastOffset: min(first+step, a.End) - 1, DeliveryCount: a.Count})
		}
	}
	return all
}

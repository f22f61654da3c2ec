package server

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/failpoint"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// Produce 3 to 13.
//
// The node checks each batch for everything that a broker might refuse or rewrite, because a committed batch cannot be
// taken back. It rewrites the batch if the topic's configs require it (produce_batch.go), and hands it to the Producer,
// which replicates it through Raft. Batches keep the connection's order, and pipelined requests commit together. The
// response is sent when every partition has its result, at the latest at the deadline. Unlike in Kafka, acks=1 waits for
// the commit, like acks=all. For transactional batches see produce_transaction.go.

const (
	// maxProduceWait bounds timeout_ms, which a client may set to 24 days.
	maxProduceWait = 5 * time.Minute
	// defaultProduceWait applies where timeout_ms means nothing: with acks=0, and with acks=1 and a timeout of 0. Kafka
	// reads the field only with acks=all.
	defaultProduceWait = 30 * time.Second
)

// produceState is one Produce request while it is served.
type produceState struct {
	r        *request
	acks     int16
	deadline time.Time
	resp     *kmsg.ProduceResponse // each entry is written by the goroutine that gets its result
	open     atomic.Int32          // partitions without a result, plus one until all are checked
	named    int                   // record errors listed in the response so far

	allowed     rights.Topics
	transaction proxy.ProduceTransaction // zero unless the request has a transactional batch
	refused     *proxy.KafkaError        // an error for all partitions; see checkTransaction

	// For the batch that is being checked.
	limits  kafkawire.Limits
	reserve func(int64) error // p.hold, bound once per request
	mem     int64             // bytes reserved in checkMemory
}

func handleProduce(r *request) error {
	req, err := r.Parse[*kmsg.ProduceRequest]()
	if err != nil {
		return err
	}
	failpoint.Hit(failpoint.ProduceReceived)
	wait := min(time.Duration(max(req.TimeoutMillis, 0))*time.Millisecond, maxProduceWait)
	if req.Acks == 0 || req.Acks == 1 && wait == 0 {
		wait = defaultProduceWait
	}
	// Keep the request's memory: if the connection ends during the checks, the writer releases its reference.
	r.slot.request.Retain()
	defer r.slot.request.Release()
	keepLast(req)
	unknown := r.nameTopics(req)
	p := &produceState{r: r, acks: req.Acks, deadline: time.Now().Add(wait), resp: produceOutline(req)}
	p.reserve = p.hold
	p.resp.Topics = append(p.resp.Topics, unknown...)
	p.open.Store(1)
	p.resp.ThrottleMillis = r.throttle()

	if err := p.checkTransaction(req); err != nil {
		return err
	}
	v := p.viewToProduce(req)
	p.allowed = r.May().Topics(r.Context, topicsOf(req))
	p.transaction.Adds = p.implicitAdds(v, req)
	for i, t := range req.Topics {
		may := p.allowed.May(rights.Write, t.Topic)
		for j, part := range t.Partitions {
			out := &p.resp.Topics[i].Partitions[j]
			topic, code := servesProduce(v, &req.Topics[i], part.Partition)
			if refused := p.rejection(topic, part.Partition, may, code); refused != nil {
				setProduceError(out, refused.Code, refused.Message)
				p.noteDenial(topic, part.Records, out)
				continue
			}
			if p.promptRefresh(v, topic, part.Partition, part.Records) || p.atWrongAddress(topic, part.Partition, part.Records) {
				setProduceError(out, kerr.NotLeaderForPartition.Code, "another node has failed; refresh the metadata, and send the batch again")
				continue
			}
			p.replicateDenials(topic.At(part.Partition))
			// Propose each batch before checking the next, so that its memory is freed even while the next waits for
			// some.
			batch, refused := p.check(topic, part.Partition, part.Records)
			if refused != nil {
				if kafkawire.IsMessageSet(part.Records) {
					r.noteOutdated()
				}
				p.refuseBatch(out, t.Topic, refused)
				p.noteRefusal(topic, part.Records, r.c.clientState.java, out)
				continue
			}
			if p.open.Load() == 1 {
				failpoint.Hit(failpoint.ProduceChecked)
			}
			p.propose(topic, batch, out)
		}
	}
	p.partitionDone()
	return nil
}

// topicsOf is client.TopicNames without reflection, for speed.
func topicsOf(req *kmsg.ProduceRequest) []string {
	names := make([]string, len(req.Topics))
	for i := range names {
		names[i] = req.Topics[i].Topic
	}
	return names
}

// produceSize estimates the size of a response without errors.
func produceSize(resp *kmsg.ProduceResponse) int {
	size := 32
	for i := range resp.Topics {
		size += 24 + len(resp.Topics[i].Topic) + 36*len(resp.Topics[i].Partitions)
	}
	return size
}

// produceOutline makes a response with an entry for each partition, in the request's order, preset to REQUEST_TIMED_OUT
// (outcome unknown). It is client.Outline without reflection, for speed.
func produceOutline(req *kmsg.ProduceRequest) *kmsg.ProduceResponse {
	resp := kmsg.NewPtrProduceResponse()
	for _, t := range req.Topics {
		rt := kmsg.ProduceResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: make([]kmsg.ProduceResponseTopicPartition, len(t.Partitions))}
		for i, part := range t.Partitions {
			rt.Partitions[i] = kmsg.NewProduceResponseTopicPartition()
			rt.Partitions[i].Partition = part.Partition
			setProduceError(&rt.Partitions[i], kerr.RequestTimedOut.Code, "")
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

func setProduceError(out *kmsg.ProduceResponseTopicPartition, code int16, message string) {
	out.ErrorCode = code
	out.BaseOffset = -1
	out.LogAppendTime = -1
	if message != "" {
		out.ErrorMessage = &message
	}
}

// rejection returns why a partition takes no batch now, or nil. code is the partition's error according to the View; an
// authorization error takes precedence.
func (p *produceState) rejection(topic *proxy.Topic, partition int32, may rights.Decision, code int16) *proxy.KafkaError {
	switch {
	case p.refused != nil:
		return p.refused
	case !may.Yes():
		return &proxy.KafkaError{Code: may.Code(kerr.NotLeaderForPartition)}
	case p.acks < -1 || p.acks > 1:
		return proxy.Errorf(kerr.InvalidRequiredAcks, "acks must be -1, 0 or 1")
	case code != 0:
		return &proxy.KafkaError{Code: code}
	case !p.r.Settings.DefaultsKnown():
		return proxy.Errorf(kerr.NotLeaderForPartition, "the broker has not reported its default topic configs yet")
	case topic.Partitions[partition].Full && p.r.Version < 4: // as in Kafka: these clients do not know KAFKA_STORAGE_ERROR
		return &proxy.KafkaError{Code: kerr.NotLeaderForPartition.Code}
	case topic.Partitions[partition].Full:
		return proxy.Errorf(kerr.KafkaStorageError, "the brokers' disks have reached disk.reserve; lockstep status names the largest topics")
	case p.acks == -1 || topic.Partitions[partition].AwaitsCopy:
		return p.r.rulesOf(topic).tooFewInSync(partition)
	}
	return nil
}

// refuseBatch puts the error of an invalid batch into the response, and logs it.
func (p *produceState) refuseBatch(out *kmsg.ProduceResponseTopicPartition, topic string, refused *kafkawire.Rejection) {
	setProduceError(out, refused.Code, refused.Reason)
	for _, bad := range refused.Records {
		p.named++
		if p.named > kafkawire.MaxBadRecords && len(out.ErrorRecords) > 0 {
			break
		}
		record := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		record.RelativeOffset = bad.Index
		record.ErrorMessage = new(bad.Reason)
		out.ErrorRecords = append(out.ErrorRecords, record)
	}
	kind := "refused batch: " + kerr.TypedErrorForCode(refused.Code).Message
	p.r.Warn(p.r.Host, kind, "refused a record batch", "remote", p.r.Remote,
		"topic", topic, "partition", out.Partition, "code", refused.Code, "reason", refused.Reason)
}

// propose hands a batch to the Producer. The request's memory stays reserved until the result is in.
func (p *produceState) propose(topic *proxy.Topic, b checkedBatch, out *kmsg.ProduceResponseTopicPartition) {
	p.open.Add(1)
	p.r.slot.request.Retain()
	java := p.r.c.clientState.java
	done := func(res proxy.AppendResult) {
		defer p.r.slot.request.Release()
		defer releaseChecked(b.mem)
		p.r.Guard(p.r.API, func() {
			setProduceError(out, produceCode(p.r.Version, res.Code), res.Message)
			out.LogStartOffset = res.LogStartOffset
			if res.Code == 0 {
				out.BaseOffset = res.BaseOffset
				out.LogAppendTime = b.appendTime
			} else if res.Code == kerr.MessageTooLarge.Code { // too large for a Raft entry
				p.noteRefusal(topic, b.Batch, java, out)
			}
			p.partitionDone()
		})
	}
	if b.Batch.IsTransactional() {
		p.r.Transactions.AppendInTransaction(p.r.Context, p.transaction, topic, out.Partition, b.Part, p.deadline, done)
		return
	}
	p.r.c.srv.producer.Append(topic, out.Partition, b.Part, p.deadline, done)
}

// partitionDone counts one result, and sends the response after the last. With acks=0 there is none, and an error
// closes the connection, as in Kafka (KafkaApis.handleProduceRequest).
func (p *produceState) partitionDone() {
	if p.open.Add(-1) > 0 {
		return
	}
	switch {
	case p.acks == 0:
		p.closeIfFailed()
	case produceWantsHints(p.r.Version, p.resp):
		p.r.replyWithHints(p.allowed, rights.Write, func(h *leaderHints) {
			h.addToProduce(p.resp)
			p.reply()
		})
	default:
		p.reply()
	}
}

func (p *produceState) reply() {
	failpoint.Hit(failpoint.ResponseBefore)
	p.r.Reply(p.resp)
	failpoint.Hit(failpoint.ResponseAfter)
}

func (p *produceState) closeIfFailed() {
	for _, t := range p.resp.Topics {
		for _, part := range t.Partitions {
			if part.ErrorCode != 0 {
				p.r.slot.abandon(&client.Violation{Reason: "a Produce with acks 0 failed", Err: fmt.Errorf("topic %q partition %d: %w", t.Topic, part.Partition, kerr.ErrorForCode(part.ErrorCode))})
				return
			}
		}
	}
	p.r.slot.finish(0, nil, nil, nil)
}

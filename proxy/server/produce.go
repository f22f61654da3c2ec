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
// Every batch is checked for all that a broker might refuse or rewrite, written again if
// the topic's settings require it (produce_batch.go), and given to the Producer in the
// order of the connection, so that pipelined requests commit together. The answer follows
// when every partition has its outcome, which the Producer reports at the latest at the
// deadline. Deviations from Kafka: acks 1 waits for the commit, as acks -1 does;
// no current-leader hint is sent. Batches of a transaction: produce_transaction.go.

const (
	// maxProduceWait bounds timeout_ms, which a client may set to 24 days.
	maxProduceWait = 5 * time.Minute
	// defaultProduceWait bounds a batch whose timeout_ms means nothing: with acks 0, and with
	// acks 1 and no time at all. Kafka reads the field only with acks -1.
	defaultProduceWait = 30 * time.Second
)

// producing is one Produce request.
type producing struct {
	r        *request
	acks     int16
	deadline time.Time
	resp     *kmsg.ProduceResponse // each entry is written by the goroutine that has its outcome
	open     atomic.Int32          // partitions without an outcome, and one until all are checked
	named    int                   // bad records in the answer

	transaction *string           // its transactional id, if it has a transaction's batch
	refused     *proxy.KafkaError // the error of every partition; see judgeTransaction

	// Of the batch that is being checked.
	limits  kafkawire.Limits
	reserve func(int64) error // hold
	mem     int64             // of checkMemory
}

func handleProduce(r *request) error {
	req, err := client.Parse[*kmsg.ProduceRequest](&r.Request)
	if err != nil {
		return err
	}
	failpoint.Hit(failpoint.ProduceReceived)
	wait := min(time.Duration(max(req.TimeoutMillis, 0))*time.Millisecond, maxProduceWait)
	if req.Acks == 0 || req.Acks == 1 && wait == 0 {
		wait = defaultProduceWait
	}
	// If the connection ends while batches are checked, its writer releases the request.
	r.slot.request.Retain()
	defer r.slot.request.Release()
	keepLast(req)
	unknown := r.nameTopics(req)
	p := &producing{r: r, acks: req.Acks, deadline: time.Now().Add(wait), resp: produceOutline(req)}
	p.reserve, p.resp.Topics = p.hold, append(p.resp.Topics, unknown...)
	p.open.Store(1)
	p.resp.ThrottleMillis = r.throttle()

	if err := p.judgeTransaction(req); err != nil {
		return err
	}
	v := r.viewToProduce(req)
	allowed := r.May().Topics(r.Context, topicsOf(req))
	for i, t := range req.Topics {
		may := allowed.May(rights.Write, t.Topic)
		for j, part := range t.Partitions {
			out := &p.resp.Topics[i].Partitions[j]
			topic, code := servesProduce(v, &req.Topics[i], part.Partition)
			if refused := p.rejection(topic, part.Partition, may, code); refused != nil {
				setProduceError(out, refused.Code, refused.Message)
				p.noteDenial(topic, part.Records, out)
				continue
			}
			p.tellDenials(topic.At(part.Partition))
			// One batch is proposed before the next is checked, so that it holds no memory
			// while the next waits for some.
			batch, refused := p.check(topic, part.Partition, part.Records)
			if refused != nil {
				if kafkawire.IsMessageSet(part.Records) {
					r.noteOutdated()
				}
				p.refuseBatch(out, t.Topic, refused)
				p.noteRefusal(topic, part.Records, r.c.habits.java, out)
				continue
			}
			if p.open.Load() == 1 {
				failpoint.Hit(failpoint.ProduceChecked)
			}
			p.propose(topic, batch, out)
		}
	}
	p.answered()
	return nil
}

// topicsOf is client.TopicNames for the API that is called most.
func topicsOf(req *kmsg.ProduceRequest) []string {
	names := make([]string, len(req.Topics))
	for i := range names {
		names[i] = req.Topics[i].Topic
	}
	return names
}

// produceSize is about the size of an answer without errors.
func produceSize(resp *kmsg.ProduceResponse) int {
	size := 32
	for i := range resp.Topics {
		size += 24 + len(resp.Topics[i].Topic) + 36*len(resp.Topics[i].Partitions)
	}
	return size
}

// produceOutline makes the answer's entries, in the request's order, each saying that the
// outcome is unknown. It is client.Outline for the API that is called most.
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
	out.ErrorCode, out.BaseOffset, out.LogAppendTime = code, -1, -1
	if message != "" {
		out.ErrorMessage = &message
	}
}

// rejection says why a partition takes no batch now, or returns nil; code is the error that the
// client may be told of the partition.
func (p *producing) rejection(topic *proxy.Topic, partition int32, may rights.Decision, code int16) *proxy.KafkaError {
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
	case topic.Partitions[partition].Full && p.r.Version < 4: // as Kafka does: these clients do not know the next code
		return &proxy.KafkaError{Code: kerr.NotLeaderForPartition.Code}
	case topic.Partitions[partition].Full:
		return proxy.Errorf(kerr.KafkaStorageError, "the brokers' disks have reached disk.reserve; lockstep status names the largest topics")
	case p.acks == -1:
		return p.r.rulesOf(topic).tooFewInSync(partition)
	}
	return nil
}

// refuseBatch answers what is wrong with a batch, and logs it.
func (p *producing) refuseBatch(out *kmsg.ProduceResponseTopicPartition, topic string, refused *kafkawire.Rejection) {
	setProduceError(out, refused.Code, refused.Reason)
	for _, bad := range refused.Records {
		if p.named++; p.named > kafkawire.MaxBadRecords && len(out.ErrorRecords) > 0 {
			break
		}
		record := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		record.RelativeOffset, record.ErrorMessage = bad.Index, kmsg.StringPtr(bad.Reason)
		out.ErrorRecords = append(out.ErrorRecords, record)
	}
	kind := "refused batch: " + kerr.TypedErrorForCode(refused.Code).Message
	p.r.Warn(p.r.Host, kind, "refused a record batch", "remote", p.r.Remote,
		"topic", topic, "partition", out.Partition, "code", refused.Code, "reason", refused.Reason)
}

// propose gives a batch to the Producer, which holds the request's bytes until it has the
// outcome.
func (p *producing) propose(topic *proxy.Topic, b checkedBatch, out *kmsg.ProduceResponseTopicPartition) {
	p.open.Add(1)
	p.r.slot.request.Retain()
	java := p.r.c.habits.java
	done := func(res proxy.AppendResult) {
		defer p.r.slot.request.Release()
		defer releaseChecked(b.mem)
		p.r.Guard(p.r.API, func() {
			setProduceError(out, produceCode(p.r.Version, res.Code), res.Message)
			out.LogStartOffset = res.LogStartOffset
			if res.Code == 0 {
				out.BaseOffset, out.LogAppendTime = res.BaseOffset, b.appendTime
			} else if res.Code == kerr.MessageTooLarge.Code { // for a Raft entry
				p.noteRefusal(topic, b.Batch, java, out)
			}
			p.answered()
		})
	}
	if b.Batch.IsTransactional() {
		p.r.Transactions.AppendInTransaction(p.r.Context, *p.transaction, topic, out.Partition, b.Part, p.deadline, done)
		return
	}
	p.r.c.srv.producer.Append(topic, out.Partition, b.Part, p.deadline, done)
}

// answered notes an outcome. After the last one the client gets its answer. With acks 0 it
// gets none, and an error closes the connection, as in Kafka
// (KafkaApis.handleProduceRequest).
func (p *producing) answered() {
	if p.open.Add(-1) > 0 {
		return
	}
	if p.acks != 0 {
		failpoint.Hit(failpoint.AnswerBefore)
		p.r.Reply(p.resp)
		failpoint.Hit(failpoint.AnswerAfter)
		return
	}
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

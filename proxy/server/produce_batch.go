package server

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/poison"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/memory"
)

// checkMemory bounds the memory that batch checks need beyond the requests' own bytes: large decompression windows, and
// rewritten batches until they are committed. The whole process shares it. A check reserves all that it needs at once,
// so checks cannot deadlock.
var checkMemory = memory.NewBudget(checkMemoryBytes)

const checkMemoryBytes = 128 << 20

// releaseChecked gives memory back. Most checks take none, and need no lock.
func releaseChecked(mem int64) {
	if mem > 0 {
		checkMemory.Release(mem)
	}
}

// checkedBatch is a batch that passed the checks.
type checkedBatch struct {
	kafkawire.Part
	mem        int64 // bytes reserved in checkMemory until the batch is committed
	appendTime int64 // the LogAppendTime that the leader set, -1 if none
}

// check validates a batch, and returns it as it is to be appended.
func (p *produceState) check(topic *proxy.Topic, partition int32, records []byte) (checkedBatch, *kafkawire.Rejection) {
	defer func() { // also after a panic; a batch that passed has taken over p.mem
		releaseChecked(p.mem)
		p.mem = 0
	}()
	lim := &p.limits
	*lim = p.r.rulesOf(topic).limitsAt(p.r.Settings, partition, p.r.Cluster.NowMs())
	lim.ProduceVersion = p.r.Version
	lim.Reserve = p.reserve
	lim.InTransaction = p.transaction.ID != ""
	batch, rejection := kafkawire.CheckPart(records, lim)
	if rejection != nil && poison.Accepts(records) {
		batch = lim.Part(records, int64(len(records)))
		rejection = nil
	}
	if rejection != nil {
		return checkedBatch{}, rejection
	}
	b := checkedBatch{Part: batch, mem: p.mem, appendTime: -1}
	p.mem = 0
	if lim.AppendTimeMs != 0 {
		b.appendTime = lim.AppendTimeMs
	}
	return b, nil
}

// hold implements kafkawire.Limits.Reserve: it sets this check's reservation to n bytes.
func (p *produceState) hold(n int64) error {
	if n <= p.mem {
		checkMemory.Release(p.mem - n)
		p.mem = n
		return nil
	}
	if p.mem > 0 {
		return nil // n exceeds checkMemory, all of which is reserved already
	}
	mem, err := checkMemory.Acquire(p.r.Context, n)
	if err != nil {
		return fmt.Errorf("wait for memory: %w", err)
	}
	p.mem = mem
	return nil
}

type partitionKey struct {
	topic     string
	partition int32
}

// keepLast drops all but the last batch of a repeated partition, and topics without partitions, as Kafka does.
func keepLast(req *kmsg.ProduceRequest) {
	if len(req.Topics) == 1 && plainlyDistinct(req.Topics[0].Partitions) {
		return
	}
	type key struct { // a request has names or ids
		topic     string
		id        [16]byte
		partition int32
	}
	last := make(map[key]*kmsg.ProduceRequestTopicPartition)
	for _, t := range req.Topics {
		for i := range t.Partitions {
			last[key{t.Topic, t.TopicID, t.Partitions[i].Partition}] = &t.Partitions[i]
		}
	}
	var topics []kmsg.ProduceRequestTopic
	for _, t := range req.Topics {
		var kept []kmsg.ProduceRequestTopicPartition
		for i := range t.Partitions {
			if p := &t.Partitions[i]; last[key{t.Topic, t.TopicID, p.Partition}] == p {
				kept = append(kept, *p)
			}
		}
		t.Partitions = kept
		if len(kept) > 0 {
			topics = append(topics, t)
		}
	}
	req.Topics = topics
}

// plainlyDistinct is a fast check that parts is non-empty and has no duplicates. It may return false for distinct partitions.
func plainlyDistinct(parts []kmsg.ProduceRequestTopicPartition) bool {
	var seen [16]uint64
	for i := range parts {
		n := uint32(parts[i].Partition)
		word := &seen[n/64%uint32(len(seen))]
		bit := uint64(1) << (n % 64)
		if *word&bit != 0 {
			return false
		}
		*word |= bit
	}
	return len(parts) > 0
}

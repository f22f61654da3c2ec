package embedded

import (
	"encoding/binary"
	"fmt"
	"math"
	"sort"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// topic is a topic that has had one of Lockstep's transactions.
type topic struct {
	id         [16]byte
	partitions map[int32]*partition
}

// partition is what Kafka would know of a partition's transactions.
type partition struct {
	producers map[int64]*producer
	open      map[int64]int64 // first offsets by producer
	aborted   []aborted       // in the order of their markers
}

type producer struct {
	epoch       int16
	coordinator int32
	next        int32 // sequence
	recent      []stored
}

// remembered is how many of a producer's batches are kept to detect duplicates.
const remembered = 5

type stored struct {
	sequence, count int32
	offset          int64
}

type aborted struct{ producer, first, marker int64 }

// judge reports whether a transactional batch or a marker may be appended. If not, it returns an error code, or
// no error and the offset of the duplicate.
func (p *partition) judge(b kafkawire.Batch) (fresh bool, code int16, offset int64) {
	known := p.producers[b.ProducerID()]
	switch {
	case known == nil:
		return true, 0, 0
	case b.ProducerEpoch() < known.epoch:
		return false, kerr.InvalidProducerEpoch.Code, -1
	case b.IsControl():
		if int32(binary.BigEndian.Uint32(coordinatorEpoch(b))) < known.coordinator {
			return false, kerr.TransactionCoordinatorFenced.Code, -1
		}
		return true, 0, 0
	}
	next := int32(0)
	if b.ProducerEpoch() == known.epoch {
		next = known.next
		for _, s := range known.recent {
			if s.sequence == b.BaseSequence() && s.count == b.Count() {
				return false, 0, s.offset
			}
		}
	}
	if b.BaseSequence() != next {
		return false, kerr.OutOfOrderSequenceNumber.Code, -1
	}
	return true, 0, 0
}

// note records a batch or marker that is in the log at that offset.
func (p *partition) note(b kafkawire.Batch, offset int64) {
	id := b.ProducerID()
	known := p.producers[id]
	if known == nil {
		known = &producer{coordinator: -1}
		p.producers[id] = known
	}
	if known.epoch != b.ProducerEpoch() {
		known.epoch = b.ProducerEpoch()
		known.next = 0
		known.recent = nil
	}
	first, open := p.open[id]
	if !b.IsControl() {
		known.next = (b.BaseSequence() + b.Count()) & math.MaxInt32
		known.recent = append(known.recent[max(0, len(known.recent)+1-remembered):], stored{b.BaseSequence(), b.Count(), offset})
		if !open {
			p.open[id] = offset
		}
		return
	}
	known.coordinator = int32(binary.BigEndian.Uint32(coordinatorEpoch(b)))
	delete(p.open, id)
	if commit, _ := b.Marker(); open && !commit {
		p.aborted = append(p.aborted, aborted{id, first, offset})
	}
}

// stable returns the last stable offset, from the log start offset and the one that kfake names.
func (p *partition) stable(start, stable int64) int64 {
	for _, first := range p.open {
		stable = min(stable, max(first, start))
	}
	return stable
}

// abortedIn returns the aborted transactions that a reader of the offsets [from, to) must know.
func (p *partition) abortedIn(from, to int64) (found []kmsg.FetchResponseTopicPartitionAbortedTransaction) {
	for _, a := range p.aborted[sort.Search(len(p.aborted), func(i int) bool { return p.aborted[i].marker >= from }):] {
		if a.first < to {
			found = append(found, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.producer, FirstOffset: a.first})
		}
	}
	return found
}

// find returns a partition that has had a transaction, else nil. Newer requests name a topic only by
// its id. The caller holds mu.
func (f *front) find(name string, id [16]byte, number int32) *partition {
	if t := f.topics[name]; t != nil {
		return t.partitions[number]
	}
	for _, t := range f.topics {
		if t.id == id {
			return t.partitions[number]
		}
	}
	return nil
}

// prepare returns a partition's transaction state, creating it if needed; nil if kfake lacks the partition. The caller holds mu.
func (f *front) prepare(name string, number int32) (*partition, error) {
	t := f.topics[name]
	if t != nil && t.partitions[number] != nil {
		return t.partitions[number], nil
	}
	if f.cluster.PartitionInfo(name, number) == nil {
		return nil, nil
	}
	if t == nil {
		info := f.cluster.TopicInfo(name) // it is there: deleteTopics needs mu
		if err := f.stopCompaction(info); err != nil {
			return nil, err
		}
		t = &topic{id: info.TopicID, partitions: make(map[int32]*partition)}
		f.topics[name] = t
	}
	t.partitions[number] = &partition{producers: make(map[int64]*producer), open: make(map[int64]int64)}
	return t.partitions[number], nil
}

func (f *front) deleteTopics(req *kmsg.DeleteTopicsRequest) (kmsg.Response, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	resp, err := askOnNewConn[kmsg.Response](f, req)
	for name, t := range f.topics {
		if f.cluster.TopicIDInfo(t.id) == nil {
			delete(f.topics, name)
		}
	}
	return resp, err
}

// readLogs notes all disguised batches.
func (f *front) readLogs() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	all, err := askOnNewConn[*kmsg.MetadataResponse](f, &kmsg.MetadataRequest{Version: 1})
	if err != nil {
		return err
	}
	for _, t := range all.Topics {
		for _, p := range f.cluster.PartitionInfos(*t.Topic) {
			if err := f.readLog(*t.Topic, p.Partition, p.LogStartOffset, p.HighWatermark); err != nil {
				return fmt.Errorf("read %s/%d: %w", *t.Topic, p.Partition, err)
			}
		}
	}
	return nil
}

// readLog stops at what kfake cannot read. A client will get that error too.
func (f *front) readLog(name string, number int32, from, end int64) error {
	const most = 1 << 20
	for before := int64(-1); from > before && from < end; {
		before = from
		resp, err := askOnNewConn[*kmsg.FetchResponse](f, &kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxBytes: most, Topics: []kmsg.FetchRequestTopic{{
			Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{{Partition: number, FetchOffset: from, PartitionMaxBytes: most}}}}})
		if err != nil {
			return err
		}
		eachBatch(resp.Topics[0].Partitions[0].RecordBatches, func(b kafkawire.Batch) bool {
			from = endOf(b)
			if !disguised(b) {
				return true
			}
			var p *partition
			if p, err = f.prepare(name, number); err == nil {
				toggleDisguise(b)
				p.note(b, b.BaseOffset())
			}
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

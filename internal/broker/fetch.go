package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/coalesce"
	"lockstep/kafkawire"
)

// Every partition reads its first and its last batch when it connects, and retention reads the first at each check. Such small
// reads share their requests.

const (
	// sharedFetchBytes bounds the records in the response to a shared Fetch.
	sharedFetchBytes = 16 << 20
	// leastSharedFetch is the least that a shared Fetch asks of a partition. It is the default batch.size of the Java producer.
	leastSharedFetch = 16 << 10
)

// fetched is a broker's response about one partition. Offsets that the response lacks are -1.
type fetched = kmsg.FetchResponseTopicPartition

// fetchedPartitions is a response to Fetch.
type fetchedPartitions struct {
	partitions map[partitionKey]fetched
	shared     bool // the request named more than one partition
}

// isSmall reports whether a read may share its request.
func (s scanRange) isSmall() bool { return s.maxBytes <= smallFetch && !s.committed }

func (s scanRange) key() partitionKey { return partitionKey{s.topic, s.partition} }

// fetch reads records from an offset on, without a fetch session and without waiting.
func (r *Reader) fetch(ctx context.Context, want scanRange) (fetched, error) {
	if want.isSmall() {
		all, err := r.smallFetches.ask(ctx, want, coalesce.Traits{Key: want.key(), Weight: int(max(want.maxBytes, leastSharedFetch))})
		if err != nil {
			return fetched{}, err
		}
		got, err := all.of(want.key())
		if err != nil || !all.shared {
			return got, err
		}

		// A broker exceeds a partition's limit for a large batch only in the first partition of its response.
		if first, whole, _ := nextBatch(got.RecordBatches); whole && first.last >= want.from {
			got.RecordBatches = slices.Clone(got.RecordBatches) // so that the caller does not keep the whole response in memory
			return got, nil
		}
	}

	all, err := requestRecords(ctx, r.caller, []scanRange{want})
	if err != nil {
		return fetched{}, err
	}
	return all.of(want.key())
}

func (f fetchedPartitions) of(key partitionKey) (fetched, error) {
	p, listed := f.partitions[key]
	if !listed {
		return fetched{}, fmt.Errorf("%w: Fetch without the partition", ErrMalformed)
	}
	err := codeError(p.ErrorCode, nil)
	if p.ErrorCode == kerr.OffsetOutOfRange.Code {
		err = fmt.Errorf("%w: %w", ErrNoBatch, err)
	}
	p.RecordBatches = kafkawire.FillersAsMade(p.RecordBatches)
	return p, err
}

func requestRecords(ctx context.Context, to kmsg.Requestor, wants []scanRange) (fetchedPartitions, error) {
	all := fetchedPartitions{partitions: make(map[partitionKey]fetched, len(wants)), shared: len(wants) > 1}
	if all.shared {
		for i := range wants {
			wants[i].maxBytes = max(wants[i].maxBytes, leastSharedFetch)
		}
	}

	resp, err := fetchRequest(wants...).RequestWith(ctx, to)
	if err == nil {
		err = codeError(resp.ErrorCode, nil)
	}
	if err != nil {
		return all, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			all.partitions[partitionKey{t.Topic, p.Partition}] = p
		}
	}
	return all, nil
}

// fetchRequest returns a Fetch that does not wait for records. The first read decides its isolation level.
func fetchRequest(wants ...scanRange) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = -1
	req.MinBytes = 1
	req.MaxBytes = 0
	req.SessionEpoch = -1 // no session (KIP-227)
	if wants[0].committed {
		req.IsolationLevel = listCommitted
	}

	byTopic := make(map[string][]kmsg.FetchRequestTopicPartition)
	for _, want := range wants {
		p := kmsg.NewFetchRequestTopicPartition() // its epochs and its log start offset are -1
		p.Partition = want.partition
		p.FetchOffset = want.from
		p.PartitionMaxBytes = want.maxBytes
		byTopic[want.topic] = append(byTopic[want.topic], p)
		req.MaxBytes += want.maxBytes
	}
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: topic, Partitions: partitions})
	}
	return req
}

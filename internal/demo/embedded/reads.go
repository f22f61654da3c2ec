package embedded

import (
	"context"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

const (
	readCommitted = 1 // the isolation level
	// fetchAgain is how often a Fetch that waits for a marker looks at its other partitions.
	fetchAgain = 50 * time.Millisecond
)

// fetch restores disguised batches. With read_committed it leaves out what is not stable, and waits
// if nothing remains.
func (f *front) fetch(ctx context.Context, kfakeConn net.Conn, req *kmsg.FetchRequest) (kmsg.Response, error) {
	committed := req.IsolationLevel == readCommitted
	if committed && req.SessionEpoch == 0 {
		req.SessionEpoch = -1 // decline a fetch session, so that the request can be repeated
	}
	deadline := time.Now().Add(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	for {
		_, marked := f.markers.Changed()
		resp, err := ask[*kmsg.FetchResponse](kfakeConn, req)
		if err != nil || !f.show(resp, committed) || req.MinBytes <= 0 || !time.Now().Before(deadline) {
			return resp, err
		}
		select {
		case <-marked:
		case <-time.After(min(fetchAgain, time.Until(deadline))):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		req.MaxWaitMillis = int32(max(0, time.Until(deadline).Milliseconds()))
	}
}

// show rewrites kfake's Fetch response for the client. It reports whether that removed all its records.
func (f *front) show(resp *kmsg.FetchResponse, committed bool) (emptied bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	had := false
	has := false
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			part := &t.Partitions[i]
			had = had || len(part.RecordBatches) > 0
			if p := f.find(t.Topic, t.TopicID, part.Partition); p != nil {
				p.show(part, committed)
			}
			has = has || len(part.RecordBatches) > 0 || part.ErrorCode != 0
		}
	}
	return had && !has
}

func (p *partition) show(part *kmsg.FetchResponseTopicPartition, committed bool) {
	part.LastStableOffset = p.stable(part.LogStartOffset, part.LastStableOffset)
	var end int64
	part.RecordBatches = part.RecordBatches[:eachBatch(part.RecordBatches, func(b kafkawire.Batch) bool {
		if committed && endOf(b) > part.LastStableOffset {
			return false
		}
		end = endOf(b)
		if disguised(b) {
			toggleDisguise(b)
		}
		return true
	})]
	if committed && end > 0 {
		part.AbortedTransactions = append(part.AbortedTransactions, p.abortedIn(kafkawire.Batch(part.RecordBatches).BaseOffset(), end)...)
	}
}

// listOffsets ends a log at its last stable offset for read_committed.
func (f *front) listOffsets(kfakeConn net.Conn, req *kmsg.ListOffsetsRequest) (kmsg.Response, error) {
	const (
		latest        = -1
		earliest      = -2
		earliestLocal = -4
	)
	resp, err := ask[*kmsg.ListOffsetsResponse](kfakeConn, req)
	if err != nil || req.IsolationLevel != readCommitted {
		return resp, err
	}
	asked := make(map[place]int64)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			asked[place{t.Topic, p.Partition}] = p.Timestamp
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			part := &t.Partitions[i]
			p := f.find(t.Topic, [16]byte{}, part.Partition)
			if p == nil || part.ErrorCode != 0 {
				continue
			}
			info := f.cluster.PartitionInfo(t.Topic, part.Partition)
			stable := p.stable(info.LogStartOffset, info.LastStableOffset)
			timestamp := asked[place{t.Topic, part.Partition}]
			switch {
			case timestamp == latest:
				part.Offset = min(part.Offset, stable)
			case timestamp != earliest && timestamp != earliestLocal && part.Offset >= stable:
				part.Offset = -1
				part.Timestamp = -1
				part.LeaderEpoch = -1
			}
		}
	}
	return resp, nil
}

// describeProducers adds the producers with an open transaction.
func (f *front) describeProducers(kfakeConn net.Conn, req *kmsg.DescribeProducersRequest) (kmsg.Response, error) {
	resp, err := ask[*kmsg.DescribeProducersResponse](kfakeConn, req)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			part := &t.Partitions[i]
			p := f.find(t.Topic, [16]byte{}, part.Partition)
			if p == nil {
				continue
			}
			for id, first := range p.open {
				known := p.producers[id]
				part.ActiveProducers = append(part.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{ProducerID: id,
					ProducerEpoch: int32(known.epoch), LastSequence: known.next - 1, LastTimestamp: -1, CoordinatorEpoch: known.coordinator, CurrentTxnStartOffset: first})
			}
		}
	}
	return resp, nil
}

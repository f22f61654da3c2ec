//go:build synctests

package slips

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// checkLogEnds runs after a recovery, before any producer reaches the node. No log may end in a gap, because many applications
// wait for the record before the log end offset. And a consumer that has read all the lost records must wait for new ones.
func (r *recoveryRound) checkLogEnds() {
	readUpTo := make(map[partition]int64)
	for at := range r.lostRecords {
		readUpTo[at.partition] = max(readUpTo[at.partition], at.offset+1)
	}

	for _, t := range r.gaps.Topics {
		if r.apps.mayBeDeleted(t.Name) {
			continue
		}
		for n, surviving := range t.Ends {
			p := partition{t.Name, int32(n)}
			r.checkLastBatch(p)
			if readUpTo[p] > surviving {
				r.checkWaitsAt(p, readUpTo[p])
			}
		}
	}
}

func (r *recoveryRound) checkLastBatch(p partition) {
	end := r.fetchAt(brokerPort, p, 0, 0).HighWatermark
	if end <= 0 {
		return
	}
	last, _, err := kafkawire.ParseBatch(r.fetchAt(brokerPort, p, end-1, 0).RecordBatches)
	if err == nil && last.IsGapFiller() {
		r.fail("log ends", "the log of %v ends in a gap, at offset %d", p, end)
	}
}

func (r *recoveryRound) checkWaitsAt(p partition, offset int64) {
	const wait = 100 * time.Millisecond
	began := time.Now()
	got := r.fetchAt(kafkaPort, p, offset, wait)
	if got.ErrorCode != 0 || time.Since(began) < wait {
		r.failAndGoOn("reserved offsets", "a consumer at offset %d of %v gets error %d after %s", offset, p, got.ErrorCode, time.Since(began))
	}
}

func (r *recoveryRound) fetchAt(port int, p partition, offset int64, wait time.Duration) kmsg.FetchResponseTopicPartition {
	const most = 1 << 20
	asked := kmsg.FetchRequestTopicPartition{Partition: p.number, CurrentLeaderEpoch: -1, FetchOffset: offset, LogStartOffset: -1, PartitionMaxBytes: most}
	resp, err := ask[*kmsg.FetchResponse](r.survivor, port, &kmsg.FetchRequest{Version: 11, ReplicaID: -1, SessionEpoch: -1,
		MaxWaitMillis: int32(wait.Milliseconds()), MinBytes: 1, MaxBytes: most,
		Topics: []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}})
	r.must(err)
	return resp.Topics[0].Partitions[0]
}

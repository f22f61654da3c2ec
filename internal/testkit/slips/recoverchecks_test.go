//go:build synctests

package slips

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// position is where a record is.
type position struct {
	partition
	offset int64
}

// readAll returns the values in all partitions of a node or a broker, also those of aborted transactions.
func (m *machine) readAll(port int) map[position]string {
	listed, err := ask[*kmsg.MetadataResponse](m, port, &kmsg.MetadataRequest{Version: 7})
	m.r.must(err)

	values := make(map[position]string)
	for _, t := range listed.Topics {
		for _, p := range t.Partitions {
			if !t.IsInternal && !strings.HasPrefix(*t.Topic, "lockstep-scratch") {
				m.readValues(port, partition{*t.Topic, p.Partition}, values)
			}
		}
	}
	return values
}

// readValues adds nothing if the partition cannot be read. The checks then miss its records.
func (m *machine) readValues(port int, p partition, values map[position]string) {
	const most = 8 << 20

	for from, before := int64(0), int64(-1); from > before; {
		resp, err := ask[*kmsg.FetchResponse](m, port, &kmsg.FetchRequest{Version: 11, ReplicaID: -1, MaxBytes: most, SessionEpoch: -1,
			Topics: []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{{
				Partition: p.number, CurrentLeaderEpoch: -1, FetchOffset: from, LogStartOffset: -1, PartitionMaxBytes: most}}}}})
		m.r.must(err)

		before = from
		for rest := resp.Topics[0].Partitions[0].RecordBatches; len(rest) > 0; {
			var batch kafkawire.Batch
			batch, rest, err = kafkawire.ParseBatch(rest)
			m.r.must(err)
			from = batch.BaseOffset() + int64(batch.LastOffsetDelta()) + 1
			for _, one := range m.r.recordsOf(batch) {
				values[position{p, batch.BaseOffset() + int64(one.OffsetDelta)}] = string(one.Value)
			}
		}
	}
}

// checkRecovery asks the oracles of a recovery. kept is what the survivor's broker had when the majority was lost.
func (r *recoveryRound) checkRecovery(kept map[position]string) {
	a := r.apps
	if reused := a.reusedProducerID(); reused != 0 {
		r.fail("producer ids", "the producer id %d was given out before the recovery, and again after it", reused)
	}
	if why := a.reusedTopicID(); why != "" {
		r.fail("topic ids", "%s", why)
	}
	r.awaitApplications("the recovered node is healthy", func() bool { return r.survivor.node.Status().Healthy })
	if err := a.writeToEveryPartition(); err != nil {
		r.fail("new records", "%v\n%s", err, r.problems())
	}

	served := r.survivor.readAll(kafkaPort)
	for at, value := range kept {
		if served[at] != value && !a.mayBeDeleted(at.topic) {
			r.fail("old records", "the survivor's broker had %q at %v, and the node serves %q there", value, at, served[at])
		}
	}
	r.checkOffsets(served)
	r.checkNewRecords(served)
	r.checkRunningGroup()
}

// checkOffsets wants no record after the end of a surviving log to have an offset that a lost broker has used.
//
// Below that end, the survivor may have uncommitted entries that another leader had replaced. A partition that no log of the
// survivor knows is lost as a whole, and one that is created in its place is another partition.
func (r *recoveryRound) checkOffsets(served map[position]string) {
	ends := make(map[partition]int64)
	for _, t := range r.gaps.Topics {
		for n, end := range t.Ends {
			ends[partition{t.Name, int32(n)}] = end
		}
	}

	for at, lost := range r.lostRecords {
		end, survived := ends[at.partition]
		if !survived || at.offset < end || r.apps.mayBeDeleted(at.topic) {
			continue
		}
		if value, used := served[at]; used && value != lost {
			r.fail("offsets", "%v named %q before the recovery, and names %q now", at, lost, value)
		}
	}
}

func (r *recoveryRound) checkNewRecords(served map[position]string) {
	copies := make(map[string]int)
	for _, value := range served {
		copies[value]++
	}

	for value, at := range r.apps.newRecords() {
		if r.apps.deletedSince(value, at.topic) {
			continue
		}
		if served[at] != value || copies[value] != 1 {
			r.fail("new records", "%q was acknowledged at %v after the recovery; that offset has %q, and the logs have it %d times", value, at, served[at], copies[value])
		}
	}
}

// checkRunningGroup wants each new record of the group's topic to be covered by exactly one commit that succeeded.
func (r *recoveryRound) checkRunningGroup() {
	wanted := r.apps.newRecords()
	maps.DeleteFunc(wanted, func(_ string, at position) bool { return at.topic != orders })
	values := slices.Sorted(maps.Keys(wanted))

	r.await(healLimit, func() bool {
		return !slices.ContainsFunc(values, func(value string) bool { return r.apps.timesConsumed(value) == 0 })
	})
	for _, value := range values {
		if n := r.apps.timesConsumed(value); n != 1 {
			r.fail("running group", "%q was acknowledged at %v after the recovery, and the group has consumed it %d times", value, wanted[value], n)
		}
	}
}

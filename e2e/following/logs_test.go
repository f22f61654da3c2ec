//go:build e2e

package following

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestFollowerKeepsEveryKindOfLog checks what a follower stores and serves, also after it has recovered its logs.
func TestFollowerKeepsEveryKindOfLog(t *testing.T) {
	eachRelease(t, func(s *scene) {
		s.begin()
		checks := []func(){s.gaps(), s.movingStart(), s.compaction(), s.transactions()}
		s.quota()
		s.refusals()
		s.defaultPlacement()

		s.stopLeader() // or the broker could fetch again what it has lost
		s.broker.Kill9(s.t)
		s.startBroker()
		for _, check := range checks {
			check()
		}
	})
}

const far = 1_000_000_000_000

func (s *scene) gaps() (check func()) {
	t := s.create("gaps", 1)
	offsets := []int64{5, 6, 1_000_000, 1 << 32, far, far + 1}
	s.writeAt(t, offsets...)
	check = func() { s.awaitRecords(t, offsets...) }
	check()
	return check
}

// movingStart raises the log start offset within the log, and then beyond its end.
func (s *scene) movingStart() (check func()) {
	t := s.create("start", 1)
	moveTo := func(start int64) { s.leader.change(t.first(), func(log *leaderLog) { log.start = start }) }
	s.writeAt(t, 0, 1, 2)
	moveTo(2)
	s.awaitRecords(t, 2)

	// Only a batch moves the end of a log, and one without records is enough.
	empty := record(far-1, "")
	empty.NumRecords, empty.Records = 0, nil
	moveTo(far)
	s.write(t, empty)
	s.awaitOffset(t, earliest, far)
	s.writeAt(t, far)
	return func() {
		s.awaitOffset(t, earliest, far)
		s.awaitRecords(t, far)
	}
}

func (s *scene) compaction() (check func()) {
	const segmentMs = 1000
	t := s.create("compacted", 1, "cleanup.policy", "compact", "segment.ms", "1000", "min.cleanable.dirty.ratio", "0.01")
	s.write(t, record(0, "a"), record(1, "b"), record(50, "a"), record(far, "a"))
	later := record(far+1, "c") // it closes the segment
	later.FirstTimestamp += 2 * segmentMs
	later.MaxTimestamp = later.FirstTimestamp
	s.write(t, later)

	check = func() { s.awaitRecords(t, 1, far, far+1) }
	check()
	return check
}

// transactions writes markers as plain batches. No coordinator knows the producers.
func (s *scene) transactions() (check func()) {
	const committed, aborted, open = 1, 2, 3
	t := s.create("transactions", 1)
	s.write(t, inTransaction(record(0, ""), committed, 0), inTransaction(record(1, ""), aborted, 0),
		marker(2, aborted, kmsg.ControlRecordKeyTypeAbort), marker(3, committed, kmsg.ControlRecordKeyTypeCommit),
		inTransaction(record(4, ""), open, 17), record(5, ""))
	s.awaitRecords(t, 0)
	resp, err := s.fetch(t, 0)
	s.must(err)
	if stable := resp.Topics[0].Partitions[0].LastStableOffset; stable != 4 {
		s.t.Errorf("the last stable offset is %d, want 4", stable)
	}

	s.write(t, marker(6, open, kmsg.ControlRecordKeyTypeCommit))
	check = func() { s.awaitRecords(t, 0, 4, 5) }
	check()
	return check
}

// quota checks that a follower throttles a consumer.
func (s *scene) quota() {
	t := s.create("quota", 1)
	big := batchOf(0, nil, bytes.Repeat([]byte("x"), 50))
	var batches []kmsg.RecordBatch
	for big.FirstOffset = range 1000 {
		batches = append(batches, big)
	}
	s.write(t, batches...)

	setQuota := func(remove bool) {
		change := harness.QuotaChange("consumer_byte_rate", 20_000, "client-id", "e2e")
		change.Ops[0].Remove = remove
		resp := s.ask[*kmsg.AlterClientQuotasResponse](&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{change}})
		s.succeed("change a quota", resp.Entries[0].ErrorCode)
	}
	setQuota(false)
	defer setQuota(true)
	s.await("a throttled Fetch", patience, func() error {
		resp, err := s.fetch(t, 0)
		if err == nil && resp.ThrottleMillis == 0 {
			return errors.New("it is not throttled")
		}
		return err
	})
}

// refusals are the requests that only a leader serves.
func (s *scene) refusals() {
	t := s.create("refusals", 1)
	s.writeAt(t, 0)
	refused := func(what string, err error) {
		if !errors.Is(err, kerr.NotLeaderForPartition) {
			s.t.Errorf("%s: %v", what, err)
		}
	}

	_, err := s.listOffsetsAs(asConsumer, t, latest)
	refused("ListOffsets of a consumer", err)
	_, code, err := harness.RawProduce(s.t.Context(), s.broker.Addr(), t.name, 0, harness.FixedBatch("direct"))
	refused("Produce", errors.Join(err, kerr.ErrorForCode(code)))

	deletion := kmsg.DeleteRecordsRequestTopic{Topic: t.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}}
	deleted := s.ask[*kmsg.DeleteRecordsResponse](&kmsg.DeleteRecordsRequest{Version: 2, Topics: []kmsg.DeleteRecordsRequestTopic{deletion}})
	refused("DeleteRecords", kerr.ErrorForCode(deleted.Topics[0].Partitions[0].ErrorCode))

	fetched := s.ask[*kmsg.FetchResponse](fetchRequest(10, asConsumer, t, kmsg.NewFetchRequestTopicPartition()))
	refused("Fetch of version 10", kerr.ErrorForCode(fetched.Topics[0].Partitions[0].ErrorCode))
}

// defaultPlacement shows that a topic without an assignment gets partitions that only the test's leader has.
func (s *scene) defaultPlacement() {
	t := topic{name: "placed", partitions: 4}
	s.must(harness.CreateTopic(s.t.Context(), s.broker.Addr(), t.name, t.partitions, 1))
	s.await("the new topic", patience, func() error {
		_, err := harness.Metadata(s.t.Context(), s.broker.Addr(), t.name)
		return err
	})
	isOnLeader := func(p kmsg.MetadataResponseTopicPartition) bool { return p.Replicas[0] == leaderID }
	if !slices.ContainsFunc(s.describe(t), isOnLeader) {
		s.t.Error("the controller has placed no partition on the leader")
	}
}

//go:build e2e

package waysout

import (
	"fmt"
	"slices"
	"time"
)

const (
	// The producers write to the first partitions of the topic events.
	busyPartitions = 2
	// quietPartition gets its first new record only when the consumer is already waiting there.
	quietPartition = busyPartitions
)

// record is a record of the topic events, as a client has reported it or as the log has it.
type record struct {
	partition int32
	offset    int64
	value     string
}

func (e event) record() record {
	return record{partition: int32(e.number(0)), offset: e.number(1), value: e.words[2]}
}

func (r *run) startProducer(name string) {
	a := r.launch.java(name, "producer", busyPartitions)
	r.producers = append(r.producers, a)
	check(r.t, a.awaitEvents(r.patiently(), "started", 1))
}

func (r *run) startConsumer() {
	var offsets []any
	for _, offset := range r.offsets {
		offsets = append(offsets, offset)
	}
	r.consumers = append(r.consumers, r.launch.java(fmt.Sprint("consumer-", len(r.consumers)+1), "consumer", offsets...))
}

// stopConsumer stores its offsets.
func (r *run) stopConsumer() {
	r.stop(r.consumers[0])
	for _, e := range r.consumers[0].events("read") {
		r.offsets[e.record().partition] = e.record().offset + 1
	}
}

// awaitAcknowledgements waits until each producer has new records in each of its partitions, and returns the last ones.
func (r *run) awaitAcknowledgements(since time.Time) (last []string) {
	r.t.Helper()
	const enough = 10
	ctx := r.patiently()
	for _, a := range r.producers {
		for p := range int32(busyPartitions) {
			var acks []event
			if r.expect(a.await(ctx, fmt.Sprint("new records in partition ", p), func() bool {
				acks = slices.DeleteFunc(a.events("acknowledged"), func(e event) bool { return e.at.Before(since) || e.record().partition != p })
				return len(acks) >= enough
			})) {
				last = append(last, acks[len(acks)-1].record().value)
			}
		}
	}
	return last
}

// awaitRead waits until the latest consumer has read the values.
func (r *run) awaitRead(values ...string) error {
	a := r.consumers[len(r.consumers)-1]
	return a.await(r.patiently(), fmt.Sprint("reading of ", values), func() bool {
		read := a.events("read")
		return !slices.ContainsFunc(values, func(value string) bool {
			return !slices.ContainsFunc(read, func(e event) bool { return e.record().value == value })
		})
	})
}

// consumeLostRecords lets the consumer read records of each partition that are written from now on.
func (r *run) consumeLostRecords() {
	since := time.Now()
	r.write(events, quietPartition, "quiet-lost")
	check(r.t, r.awaitRead(append(r.awaitAcknowledgements(since), "quiet-lost")...))
}

// finishEvents starts the consumer when there are new records for it to skip, and lets it read to the end.
func (r *run) finishEvents() {
	r.awaitAcknowledgements(r.times.lostAt)
	r.stop(r.producers...)
	r.startConsumer()

	var last []string
	for p, log := range r.readCommitted(events, busyPartitions) {
		if len(log) > 0 && log[len(log)-1].offset >= r.offsets[p] {
			last = append(last, log[len(log)-1].value)
		}
	}
	reads := r.expect(r.awaitRead(last...))
	r.write(events, quietPartition, "quiet-new")
	if reads {
		r.expect(r.awaitRead("quiet-new"))
	}
	r.stop(r.consumers[1])
}

// checkEvents compares the topic with what the producers were told, and with what the consumer has read.
func (r *run) checkEvents() {
	log := slices.Concat(r.readCommitted(events, partitionCounts[events])...)
	stored := make(map[string]record)
	var repeated []record
	for _, rec := range log {
		if first, ok := stored[rec.value]; ok && !r.wasInFlight(first, rec) {
			repeated = append(repeated, rec)
		}
		stored[rec.value] = rec
	}
	wantNone(r, "records are in the log twice", repeated)
	if _, ok := stored["quiet-old"]; !ok {
		r.t.Error("the quiet partition has lost its old record")
	}

	r.checkAcknowledgements(stored)
	r.checkConsumer(log, stored)
}

// wasInFlight reports whether a repeated record is the one case that the manual allows: the broker had it when it lost its cluster,
// the producer never got that response, and its retry came afterwards.
func (r *run) wasInFlight(first, retry record) bool {
	if r.keptEnds == nil || first.offset >= r.keptEnds[first.partition] || retry.offset < r.keptEnds[retry.partition] {
		return false
	}
	for _, a := range r.producers {
		if slices.ContainsFunc(a.events("acknowledged"), func(e event) bool { return e.record() == first }) {
			return false
		}
	}
	r.t.Logf("%q had no response when the cluster ended, and its retry is stored too", first.value)
	return true
}

func (r *run) checkAcknowledgements(stored map[string]record) {
	var acks []event
	for _, a := range r.producers {
		acks = append(acks, a.events("acknowledged")...)
	}
	lastSurvivor := make(map[int32]int64)
	for _, e := range acks {
		if rec := e.record(); e.at.Before(r.times.lostAt) && stored[rec.value] == rec {
			lastSurvivor[rec.partition] = max(lastSurvivor[rec.partition], rec.offset)
		}
	}

	var lostNew, lostOld, tolerated []record
	for _, e := range acks {
		switch rec := e.record(); {
		case stored[rec.value] == rec:
		case !e.at.Before(r.times.lostAt):
			lostNew = append(lostNew, rec)
		case r.records == noRecords || e.at.Before(r.times.safeAt) || rec.offset < lastSurvivor[rec.partition]:
			lostOld = append(lostOld, rec)
		default:
			tolerated = append(tolerated, rec)
		}
	}
	r.t.Logf("%d records were acknowledged, and the disaster has lost %d of them", len(acks), len(tolerated))
	wantNone(r, "records were acknowledged after the way out, and are not at their offsets", lostNew)
	wantNone(r, "records should have survived, and are not at their offsets", lostOld)
}

func (r *run) checkConsumer(log []record, stored map[string]record) {
	read := make(map[record]bool)
	for _, a := range r.consumers {
		for _, e := range a.events("read") {
			read[e.record()] = true
		}
	}
	wantNone(r, "records were skipped by the consumer", slices.DeleteFunc(slices.Clone(log), func(rec record) bool { return read[rec] }))

	if r.records != consumedRecords {
		return
	}
	if _, ok := stored["quiet-lost"]; ok {
		r.t.Error("the disaster has not lost what the consumer read last, so the consumer had nothing to skip")
	}
}

func wantNone[T any](r *run, what string, found []T) {
	r.t.Helper()
	if len(found) > 0 {
		r.t.Errorf("%d %s, first %+v", len(found), what, found[:min(len(found), 4)])
	}
}

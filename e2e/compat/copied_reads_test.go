//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/e2e/harness"
)

// readWithin ends a read that makes no progress. One that does takes about a second.
const readWithin = 30 * time.Second

// readMode is one way to read every log.
type readMode struct{ isolation, from string }

var readModes = []readMode{
	{"read_committed", "start"}, {"read_committed", "middle"}, {"read_committed", "last offset"},
	{"read_uncommitted", "start"}, {"read_uncommitted", "middle"}, {"read_uncommitted", "last offset"},
}

func (m readMode) String() string { return m.isolation + " from the " + m.from }

// offsetIn returns -2 for the start, which the client then asks for.
func (m readMode) offsetIn(l *scriptedLog) int64 {
	switch m.from {
	case "middle":
		return l.middle
	case "last offset":
		return max(l.end()-1, l.start)
	}
	return -2
}

// loggedTopic is a log under one of its names, on one broker.
type loggedTopic struct {
	*scriptedLog
	topic  string
	flatTo int64 // below this offset the replica is a copy without transactions; 0 for the original
}

// checkBounds requires the script's log start offset and log end offset.
func (t loggedTopic) checkBounds(ctx context.Context, addr string) error {
	for partition := range int32(len(logCodecs)) {
		start, startErr := harness.ListOffset(ctx, addr, t.topic, partition, -2)
		end, endErr := harness.EndOffset(ctx, addr, t.topic, partition)
		if err := errors.Join(startErr, endErr); err != nil {
			return err
		}
		if start != t.start || end != t.end() {
			return fmt.Errorf("%s/%d starts at %d and ends at %d, want %d and %d", t.topic, partition, start, end, t.start, t.end())
		}
	}
	return nil
}

type readKey struct {
	mode      readMode
	log       string
	partition int32
}

// logReader is one client, with what it got from the plain broker. It belongs to one goroutine at a time.
type logReader struct {
	session
	fromKafka map[readKey]compatEvent
	allowed   map[knownDifference]int
}

// showsEverything is true of a client that knows no transactions: it hands aborted records and markers to the application.
func (r *logReader) showsEverything() bool { return r.cl.name == "kafka-go" }

// read has the client read all partitions at once, and calls judge for each. It returns the first error of each topic.
func (r *logReader) read(ctx context.Context, addr string, mode readMode, topics []loggedTopic, judge func(loggedTopic, readKey, compatEvent) error) (stuck bool, errs []error) {
	var logs []string
	for _, t := range topics {
		logs = append(logs, fmt.Sprintf("%s:%d:%d", t.topic, mode.offsetIn(t.scriptedLog), t.end()))
	}
	events, err := r.do(ctx, 2*readWithin, "read", "bootstrap="+addr, "logs="+strings.Join(logs, ","),
		fmt.Sprint("partitions=", len(logCodecs)), "isolation="+mode.isolation, fmt.Sprint("within=", readWithin.Seconds()))
	if err != nil {
		return true, []error{fmt.Errorf("%s: %w", mode, err)}
	}

	for _, t := range topics {
		for partition := range int32(len(logCodecs)) {
			i := slices.IndexFunc(events, func(e compatEvent) bool { return e.Topic == t.topic && e.Partition == partition })
			if i < 0 {
				return true, append(errs, fmt.Errorf("%s: the client printed nothing about %s/%d", mode, t.topic, partition))
			}

			got := events[i]
			if got.Finished {
				err = judge(t, readKey{mode, t.name, partition}, got)
			} else {
				stuck, err = true, fmt.Errorf("it does not reach the end, %d: its position is %d, after the offsets %v", t.end(), got.Offset, offsetsOf(got.Records[:min(len(got.Records), 30)]))
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("%s of %s/%d: %w", mode, t.topic, partition, err))
				break
			}
		}
	}
	return stuck, errs
}

// readInAllModes stops at a mode in which the client is stuck, because each further one could take readWithin.
func (r *logReader) readInAllModes(ctx context.Context, addr string, topics []loggedTopic, judge func(loggedTopic, readKey, compatEvent) error) error {
	var all []error
	for _, mode := range readModes {
		stuck, errs := r.read(ctx, addr, mode, topics, judge)
		if all = append(all, errs...); stuck {
			break
		}
	}
	return errors.Join(all...)
}

// learn keeps what the client got from Kafka. It must be what the script wrote, or else later reads would be compared with nothing.
func (r *logReader) learn(t loggedTopic, key readKey, got compatEvent) error {
	kinds := []offsetKind{committedRecord}
	if r.showsEverything() {
		kinds = append(kinds, abortedRecord, transactionMarker)
	} else if key.mode.isolation == "read_uncommitted" {
		kinds = append(kinds, abortedRecord)
	}
	if want := t.offsets(key.mode.offsetIn(t.scriptedLog), kinds...); !slices.Equal(offsetsOf(got.Records), want) {
		return fmt.Errorf("it got the offsets %v, and the script wrote %v", offsetsOf(got.Records), want)
	}
	r.fromKafka[key] = got
	return nil
}

// knownDifference is a difference that a client may see in a copy. Its value begins an entry in docs/applications/differences.md.
type knownDifference string

const (
	abortedAreAbsent knownDifference = "Aborted records are absent."
	markersAreAbsent knownDifference = "Transaction markers are absent,"
	lastMarkerIsNew  knownDifference = "The marker at the log end is a new one."
)

var knownDifferences = []knownDifference{abortedAreAbsent, markersAreAbsent, lastMarkerIsNew}

// compare returns an error unless the client got what it got from Kafka, apart from the known differences.
func (r *logReader) compare(t loggedTopic, key readKey, got compatEvent) error {
	want, rest := r.fromKafka[key], got.Records
	wrongOffsets := func() error {
		return fmt.Errorf("it got the offsets %v, and from Kafka %v", offsetsOf(got.Records), offsetsOf(want.Records))
	}

	for _, record := range want.Records {
		offset := offsetOf(record)
		kind, flat, last := t.kinds[offset], offset < t.flatTo, offset == t.end()-1
		if len(rest) == 0 || offsetOf(rest[0]) != offset {
			switch {
			case flat && kind == abortedRecord:
				r.allowed[abortedAreAbsent]++
			case flat && kind == transactionMarker && !last:
				r.allowed[markersAreAbsent]++
			default:
				return wrongOffsets()
			}
			continue
		}

		switch {
		case rest[0] == record:
		case kind == transactionMarker && flat && last && outcomeOf(rest[0]) == "1":
			r.allowed[lastMarkerIsNew]++
		case kind == transactionMarker && t.moved < t.end() && outcomeOf(rest[0]) == outcomeOf(record):
			// This log was written twice, and a marker has the time and the epoch of its coordinator.
		default:
			return fmt.Errorf("it got the record %q, and from Kafka %q", rest[0], record)
		}
		rest = rest[1:]
	}

	if len(rest) > 0 {
		return wrongOffsets()
	}
	if got.Offset != want.Offset || got.Lag != want.Lag {
		return fmt.Errorf("it ends at position %d with a lag of %d, and on Kafka at %d with %d", got.Offset, got.Lag, want.Offset, want.Lag)
	}
	return nil
}

// markerRecord matches a marker as kafka-go's program prints it. The key has a version and the outcome.
var markerRecord = regexp.MustCompile(`^\d+ -?\d+ key="\\x00\\x00\\x00\\x0([01])" value="\\x00\\x00.+" \[\]$`)

// outcomeOf returns "1" for a commit marker, "0" for an abort marker, and any other record as it is.
func outcomeOf(record string) string { return markerRecord.ReplaceAllString(record, "$1") }

// offsetOf returns the number with which every client's record begins, or -1.
func offsetOf(record string) int64 {
	number, _, _ := strings.Cut(record, " ")
	offset, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return -1
	}
	return offset
}

func offsetsOf(records []string) (offsets []int64) {
	for _, record := range records {
		offsets = append(offsets, offsetOf(record))
	}
	return offsets
}

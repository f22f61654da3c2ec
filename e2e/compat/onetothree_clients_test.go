//go:build e2e

package compat

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/e2e/harness"
)

const orderPartitions = 3

// ordinary is an application that runs through the move. It belongs to the test's goroutine.
type ordinary struct {
	*runningApp
	roles       []string
	parsed      int                                // lines
	events      map[string][]harness.OrdinaryEvent // by role
	commitsSeen []commitSeen
}

// commitSeen is what a consumer group had committed at some time.
type commitSeen struct {
	at      time.Time
	offsets map[int32]int64
}

// of returns what a role has printed so far.
func (o *ordinary) of(role string) []harness.OrdinaryEvent {
	lines := o.said.Snapshot()
	for _, line := range lines[o.parsed:] {
		if e, ok := harness.ParseOrdinary(line); ok {
			o.events[e.Role] = append(o.events[e.Role], e)
		}
	}
	o.parsed = len(lines)
	return o.events[role]
}

// with returns a role's events of one kind.
func (o *ordinary) with(role, what string) []harness.OrdinaryEvent {
	return slices.DeleteFunc(slices.Clone(o.of(role)), func(e harness.OrdinaryEvent) bool { return e.What != what })
}

func partitionsOf(role string) int {
	return map[string]int{"producer": orderPartitions, "consumer": orderPartitions, "transactions": 1, "join": streamsPartitions}[role]
}

// busySince returns an error unless every role has used every partition since then.
func (o *ordinary) busySince(since time.Time) error {
	for _, role := range o.roles {
		used := map[int32]bool{}
		for _, e := range slices.Backward(o.of(role)) {
			if e.At.Before(since) {
				break
			}
			if e.What == "ok" {
				used[e.Partition] = true
			}
		}
		if len(used) < partitionsOf(role) {
			return fmt.Errorf("%s %s uses %d of %d partitions%s", o.name, role, len(used), partitionsOf(role), o.errorsOf(role))
		}
	}
	return nil
}

// errorsOf counts the errors that the library gave a role.
func (o *ordinary) errorsOf(role string) (text string) {
	counts := map[string]int{}
	for _, e := range o.of(role) {
		if e.What == "failed" || e.What == "renewed" {
			counts[fmt.Sprintf("%s: %.300s", e.What, e.Text)]++
		}
	}
	for i, what := range slices.Sorted(maps.Keys(counts)) {
		if i < 6 {
			text += fmt.Sprintf("\n      %d times %s", counts[what], what)
		}
	}
	return text
}

// pause is the longest time without success on one partition that ends between from and to.
func (o *ordinary) pause(role string, from, to time.Time) (longest time.Duration) {
	last := map[int32]time.Time{}
	for _, e := range o.with(role, "ok") {
		if before, ok := last[e.Partition]; ok && e.At.After(from) && !e.At.After(to) {
			longest = max(longest, e.At.Sub(before))
		}
		last[e.Partition] = e.At
	}
	return longest
}

// commitsPast returns an error unless the consumer has committed beyond what it had read by
// then. From now on it may not go below that commit.
func (o *ordinary) commitsPast(ctx context.Context, seeds []string, then time.Time) error {
	committed, err := committedOffsetsAt(ctx, seeds, o.name, "orders", orderPartitions)
	if err != nil {
		return err
	}
	read := map[int32]int64{}
	for _, e := range o.with("consumer", "ok") {
		if e.At.Before(then) {
			read[e.Partition] = max(read[e.Partition], e.Offset)
		}
	}
	for p := range int32(orderPartitions) {
		if committed[p] <= read[p] {
			return fmt.Errorf("%s has committed %v, and had read %v", o.name, committed, read)
		}
	}
	o.commitsSeen = append(o.commitsSeen, commitSeen{time.Now(), committed})
	return nil
}

// orderLog has the ids of the records of each partition, by offset.
type orderLog [orderPartitions][]string

func (l *orderLog) has(e harness.OrdinaryEvent) bool {
	return e.Offset >= 0 && e.Offset < int64(len(l[e.Partition])) && l[e.Partition][e.Offset] == e.Text
}

// judgeProducer wants each acknowledged record at its offset, and only once if the library's
// default is idempotence.
func (o *ordinary) judgeProducer(acked []harness.OrdinaryEvent, log *orderLog) (summary string, err error) {
	copies := map[string]int{}
	for _, id := range slices.Concat(log[:]...) {
		copies[id]++
	}
	twice := 0
	for _, e := range acked {
		if !log.has(e) {
			return "", fmt.Errorf("%s was acknowledged at %d/%d, and is not there", e.Text, e.Partition, e.Offset)
		}
		twice += copies[e.Text] - 1
	}
	failed := len(o.with("producer", "failed"))
	summary = fmt.Sprintf("%d acknowledged, %d stored twice, %d failed", len(acked), twice, failed)
	// The page says that sarama's defaults give up on records.
	if twice > 0 && (o.name == "Java" || o.name == "franz-go") || failed > 0 && o.name != "sarama" {
		err = fmt.Errorf("%s", summary)
	}
	return summary, err
}

// judgeConsumer wants the log's records without a gap, and none again that was committed.
func (o *ordinary) judgeConsumer(read []harness.OrdinaryEvent, log *orderLog) (summary string, err error) {
	next, again := map[int32]int64{}, 0
	for _, e := range read {
		want, began := next[e.Partition]
		switch {
		case !log.has(e):
			return "", fmt.Errorf("it read %s at %d/%d, which is not there", e.Text, e.Partition, e.Offset)
		case began && e.Offset > want:
			return "", fmt.Errorf("at %s it skipped from %d/%d to %d", e.At.Format(time.TimeOnly), e.Partition, want, e.Offset)
		case began && e.Offset < want:
			again++
		}
		for _, f := range o.commitsSeen {
			if e.At.After(f.at) && e.Offset < f.offsets[e.Partition] {
				return "", fmt.Errorf("at %s it went back to %d/%d, below its commit of %d", e.At.Format(time.TimeOnly), e.Partition, e.Offset, f.offsets[e.Partition])
			}
		}
		next[e.Partition] = max(want, e.Offset+1)
	}
	return fmt.Sprintf("%d read, %d of them again", len(read), again), nil
}

// judgeTransactions wants both records of a committed transaction once, and none of an aborted one.
func (o *ordinary) judgeTransactions(events []harness.OrdinaryEvent, payments map[string]int) (summary string, err error) {
	counts := map[string]int{}
	for _, e := range events {
		counts[e.What]++
		a, b := payments[e.Text+"/a"], payments[e.Text+"/b"]
		want, ended := map[string]int{"ok": 1, "aborted": 0, "unknown": min(a, 1)}[e.What]
		if ended && (a != want || b != want) {
			return "", fmt.Errorf("transaction %s ended with %q, and its records are there %d and %d times", e.Text, e.What, a, b)
		}
	}
	summary = fmt.Sprintf("%d committed, %d aborted, %d unknown, %d new producers", counts["ok"], counts["aborted"], counts["unknown"], counts["renewed"])
	// One for the move, and one for the lost machine.
	if counts["aborted"]+counts["unknown"] > 2 || counts["renewed"] > 0 {
		err = fmt.Errorf("%s", summary)
	}
	return summary, err
}

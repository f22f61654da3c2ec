//go:build e2e

package compat

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

const orderPartitions = 3

// ordinaryEvent is a line of java/Ordinary.java.
type ordinaryEvent struct {
	at        time.Time
	what      string // ok, aborted, unknown, failed or renewed
	text      string // the id of a record or a transaction, or else an error
	partition int32
	offset    int64
}

// ordinary is an application that runs through the move. It belongs to the test's goroutine.
type ordinary struct {
	*runningApp
	roles       []string
	parsed      int                        // lines
	events      map[string][]ordinaryEvent // by role
	commitsSeen []commitSeen
}

// commitSeen is what a consumer group had committed at some time.
type commitSeen struct {
	at      time.Time
	offsets map[int32]int64
}

// of returns what a role has printed so far.
func (o *ordinary) of(role string) []ordinaryEvent {
	lines := o.said.Snapshot()
	for _, line := range lines[o.parsed:] {
		f := strings.SplitN(line, " ", 4)
		ms, err := strconv.ParseInt(f[0], 10, 64)
		if err != nil || len(f) < 4 {
			continue // the library's log
		}
		e := ordinaryEvent{at: time.UnixMilli(ms), what: f[2], text: f[3]}
		if e.what != "failed" && e.what != "renewed" {
			if _, err := fmt.Sscan(f[3], &e.text, &e.partition, &e.offset); err != nil {
				e.what, e.text = "failed", "the test cannot read "+line
			}
		}
		o.events[f[1]] = append(o.events[f[1]], e)
	}
	o.parsed = len(lines)
	return o.events[role]
}

// with returns a role's events of one kind.
func (o *ordinary) with(role, what string) []ordinaryEvent {
	return slices.DeleteFunc(slices.Clone(o.of(role)), func(e ordinaryEvent) bool { return e.what != what })
}

func partitionsOf(role string) int {
	return map[string]int{"producer": orderPartitions, "consumer": orderPartitions, "transactions": 1, "join": streamsPartitions}[role]
}

// busySince returns an error unless every role has used every partition since then.
func (o *ordinary) busySince(since time.Time) error {
	for _, role := range o.roles {
		used := map[int32]bool{}
		for _, e := range slices.Backward(o.of(role)) {
			if e.at.Before(since) {
				break
			}
			if e.what == "ok" {
				used[e.partition] = true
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
		if e.what == "failed" || e.what == "renewed" {
			counts[fmt.Sprintf("%s: %.300s", e.what, e.text)]++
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
		if before, ok := last[e.partition]; ok && e.at.After(from) && !e.at.After(to) {
			longest = max(longest, e.at.Sub(before))
		}
		last[e.partition] = e.at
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
		if e.at.Before(then) {
			read[e.partition] = max(read[e.partition], e.offset)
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

func (l *orderLog) has(e ordinaryEvent) bool {
	return e.offset >= 0 && e.offset < int64(len(l[e.partition])) && l[e.partition][e.offset] == e.text
}

// judgeProducer wants each acknowledged record at its offset, and only once if the library's
// default is idempotence.
func (o *ordinary) judgeProducer(acked []ordinaryEvent, log *orderLog) (summary string, err error) {
	copies := map[string]int{}
	for _, id := range slices.Concat(log[:]...) {
		copies[id]++
	}
	twice := 0
	for _, e := range acked {
		if !log.has(e) {
			return "", fmt.Errorf("%s was acknowledged at %d/%d, and is not there", e.text, e.partition, e.offset)
		}
		twice += copies[e.text] - 1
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
func (o *ordinary) judgeConsumer(read []ordinaryEvent, log *orderLog) (summary string, err error) {
	next, again := map[int32]int64{}, 0
	for _, e := range read {
		want, began := next[e.partition]
		switch {
		case !log.has(e):
			return "", fmt.Errorf("it read %s at %d/%d, which is not there", e.text, e.partition, e.offset)
		case began && e.offset > want:
			return "", fmt.Errorf("at %s it skipped from %d/%d to %d", e.at.Format(time.TimeOnly), e.partition, want, e.offset)
		case began && e.offset < want:
			again++
		}
		for _, f := range o.commitsSeen {
			if e.at.After(f.at) && e.offset < f.offsets[e.partition] {
				return "", fmt.Errorf("at %s it went back to %d/%d, below its commit of %d", e.at.Format(time.TimeOnly), e.partition, e.offset, f.offsets[e.partition])
			}
		}
		next[e.partition] = max(want, e.offset+1)
	}
	return fmt.Sprintf("%d read, %d of them again", len(read), again), nil
}

// judgeTransactions wants both records of a committed transaction once, and none of an aborted one.
func (o *ordinary) judgeTransactions(events []ordinaryEvent, payments map[string]int) (summary string, err error) {
	counts := map[string]int{}
	for _, e := range events {
		counts[e.what]++
		a, b := payments[e.text+"/a"], payments[e.text+"/b"]
		want, ended := map[string]int{"ok": 1, "aborted": 0, "unknown": min(a, 1)}[e.what]
		if ended && (a != want || b != want) {
			return "", fmt.Errorf("transaction %s ended with %q, and its records are there %d and %d times", e.text, e.what, a, b)
		}
	}
	summary = fmt.Sprintf("%d committed, %d aborted, %d unknown, %d new producers", counts["ok"], counts["aborted"], counts["unknown"], counts["renewed"])
	// One for the move, and one for the lost machine.
	if counts["aborted"]+counts["unknown"] > 2 || counts["renewed"] > 0 {
		err = fmt.Errorf("%s", summary)
	}
	return summary, err
}

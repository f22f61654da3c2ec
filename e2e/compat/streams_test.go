//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	streamsPartitions = 4
	streamsHalf       = 300 // lines and pairs before the restart, and as many after it
)

func streamsApp(ctx context.Context, r *compatRun) error {
	return r.streams(ctx, "streams", "at_least_once")
}

func streamsExactlyOnce(ctx context.Context, r *compatRun) error {
	return r.streams(ctx, "streams-exactly", "exactly_once_v2")
}

// streams has an application count words and join two topics; it is stopped in
// the middle and must go on where it was.
func (r *compatRun) streams(ctx context.Context, app, guarantee string) error {
	for _, topic := range []string{"lines", "left", "right", "counts", "joined"} {
		if err := createConfigured(ctx, r.c.Node(1).KafkaAddr(), app+"-"+topic, streamsPartitions); err != nil {
			return err
		}
	}
	for _, until := range []int{streamsHalf, 2 * streamsHalf} {
		if err := r.feedStreams(ctx, app, until-streamsHalf, until); err != nil {
			return err
		}
		a, err := r.startJavaApp("Kafka Streams", "compat/apps/StreamsApp.java", strings.Join(r.c.Bootstrap(), ","), app, guarantee, filepath.Join(r.c.Dir, app))
		if err != nil {
			return err
		}
		err = a.until(ctx, func(ctx context.Context) error { return r.holds(ctx, app+"-joined", streamsPartitions, joinOf(until)) })
		if err == nil && until > streamsHalf { // counts come with a commit, every 30 s and at the end
			err = a.until(ctx, func(ctx context.Context) error {
				return r.holds(ctx, app+"-counts", streamsPartitions, countsOf(until))
			})
		}
		if err := errors.Join(err, a.stop(ctx)); err != nil {
			return err
		}
	}
	return errors.Join(r.everywhere(ctx, app+"-joined", streamsPartitions, joinOf(2*streamsHalf)), r.everywhere(ctx, app+"-counts", streamsPartitions, countsOf(2*streamsHalf)))
}

func (r *compatRun) feedStreams(ctx context.Context, app string, from, to int) error {
	var left, right [][2]string
	for i := from; i < to; i++ {
		id := strconv.Itoa(i)
		left, right = append(left, [2]string{id, "l" + id}), append(right, [2]string{id, "r" + id})
	}
	nodes := r.c.Bootstrap()
	return errors.Join(feed(ctx, nodes, app+"-lines", streamsLines(from, to)...), feed(ctx, nodes, app+"-left", left...), feed(ctx, nodes, app+"-right", right...))
}

// streamsLines are lines of two words each.
func streamsLines(from, to int) [][2]string {
	var lines [][2]string
	for i := from; i < to; i++ {
		lines = append(lines, [2]string{strconv.Itoa(i), fmt.Sprintf("a%d b%d", i%17, i%5)})
	}
	return lines
}

// countsOf is the word count after so many lines: the last value of each word.
func countsOf(lines int) func([]fullRecord) error {
	want := map[string]int{}
	for i := range lines {
		want[fmt.Sprintf("a%d", i%17)]++
		want[fmt.Sprintf("b%d", i%5)]++
	}
	return func(records []fullRecord) error {
		last := map[string]string{}
		for _, rec := range records {
			last[rec.key] = rec.id
		}
		for word, n := range want {
			if last[word] != strconv.Itoa(n) {
				return fmt.Errorf("%q was counted %q times, want %d", word, last[word], n)
			}
		}
		return nil
	}
}

// joinOf is the join of so many pairs, each once.
func joinOf(pairs int) func([]fullRecord) error { return cameOutOnce(pairs, "%[1]d=l%[1]d+r%[1]d") }

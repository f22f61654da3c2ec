//go:build e2e

package compat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

var flinkJars = harness.JarsOf("flink", "compat/apps/flink/pom.xml", "connector.version")

const (
	flinkApp        = "flink"
	flinkPartitions = 3
)

// flinkOutputs have a sink each. After a restart the first finds its open transactions by
// trying ids, the second by DescribeProducers and ListTransactions.
var flinkOutputs = []string{flinkApp + "-INCREMENTING", flinkApp + "-POOLING"}

type flinkJob struct {
	*compatRun
	dir string
	app *runningApp
}

// flinkSinks has Flink copy a steady input. First the coordinator's node is killed, then Flink
// itself, with transactions open. Their timeout is far away: Flink must end them.
func flinkSinks(ctx context.Context, r *compatRun) (err error) {
	j := &flinkJob{compatRun: r, dir: filepath.Join(r.c.Dir, flinkApp)}
	for _, topic := range append([]string{flinkApp + "-in"}, flinkOutputs...) {
		err = errors.Join(err, createConfigured(ctx, r.c.Node(1).KafkaAddr(), topic, flinkPartitions))
	}
	if err := errors.Join(err, os.MkdirAll(j.dir, 0o755)); err != nil {
		return err
	}
	feed, err := startFeed(ctx, r.c.Bootstrap(), func(i int) []*kgo.Record {
		return []*kgo.Record{{Topic: flinkApp + "-in", Key: []byte(strconv.Itoa(i)), Value: []byte(strconv.Itoa(i))}}
	})
	if err != nil {
		return err
	}
	defer func() { _, _ = feed.stop() }() // after an earlier error
	if err := j.start(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, j.app.proc.Kill9()) }()
	for _, step := range []func(context.Context) error{j.goesOn, j.killNode, j.restore, j.goesOn} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	sent, err := feed.stop()
	if err != nil {
		return err
	}
	for _, topic := range flinkOutputs {
		want := cameOutOnce(sent, "=%d")
		if err := j.app.until(ctx, func(ctx context.Context) error { return r.holds(ctx, topic, flinkPartitions, want) }); err != nil {
			return fmt.Errorf("%s: %w", topic, err)
		}
		if err := r.everywhere(ctx, topic, flinkPartitions, want); err != nil {
			return fmt.Errorf("%s: %w", topic, err)
		}
	}
	return nil
}

func (j *flinkJob) start(checkpoint ...string) error {
	a, err := startWith(flinkJars, j.dir, "Flink", "compat/apps/flink/FlinkApp.java", append([]string{strings.Join(j.c.Bootstrap(), ","), flinkApp, j.dir}, checkpoint...)...)
	if err == nil {
		j.app = a
	}
	return err
}

// goesOn returns when both sinks have committed more.
func (j *flinkJob) goesOn(ctx context.Context) error {
	first := map[string]int{}
	return j.app.until(ctx, func(ctx context.Context) (stuck error) {
		for _, topic := range flinkOutputs {
			l, err := readLiving(ctx, j.c, topic, flinkPartitions)
			if err != nil {
				return err
			}
			if _, ok := first[topic]; !ok {
				first[topic] = len(l.records)
			}
			if len(l.records) == first[topic] {
				stuck = fmt.Errorf("%s stays at %d committed records", topic, len(l.records))
			}
		}
		return stuck
	})
}

func (j *flinkJob) killNode(ctx context.Context) error {
	id, err := coordinatorOf(ctx, j.c, flinkApp)
	if err != nil {
		return err
	}
	if err := whileOpen(ctx, j.c.Node(id).Broker.Addr(), flinkOutputs[0], flinkPartitions); err != nil {
		return err
	}
	j.c.KillNode(id)
	// The first may see what was committed just before.
	err = errors.Join(j.goesOn(ctx), j.goesOn(ctx))
	j.c.RestartNode(id)
	j.c.WaitHealthy()
	return err
}

// restore kills Flink, and starts it from its last checkpoint.
func (j *flinkJob) restore(ctx context.Context) error {
	if err := j.app.killInTransaction(ctx, j.c.Node(1).Broker.Addr(), flinkOutputs[1], flinkPartitions); err != nil {
		return err
	}
	complete, err := filepath.Glob(filepath.Join(j.dir, "checkpoints", "*", "chk-*", "_metadata"))
	if err != nil || len(complete) == 0 {
		return errors.Join(err, errors.New("no checkpoint is in "+j.dir))
	}
	// They differ in their numbers alone.
	return j.start(slices.MaxFunc(complete, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) }))
}

//go:build e2e

package compat

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

const exporterModule = "compat/exporter"

// exporterProgram is the program of compat/exporter, a module of its own: what
// the collector needs is no dependency of Lockstep.
var exporterProgram = sync.OnceValues(func() (string, error) {
	key := []byte(runtime.Version())
	for _, file := range []string{"go.mod", "go.sum", "main.go"} {
		text, err := os.ReadFile(filepath.Join(exporterModule, file))
		if err != nil {
			return "", err
		}
		key = append(key, text...)
	}
	into, err := harness.Cached("exporter", key, func(into string) error {
		ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
		defer cancel()
		_, err := harness.RunTool(ctx, "go", "build", "-C", exporterModule, "-o", filepath.Join(into, "exporter"), ".")
		return err
	})
	return filepath.Join(into, "exporter"), err
})

// exporterVersion is the receiver's.
func exporterVersion() string {
	text, err := os.ReadFile(filepath.Join(exporterModule, "go.mod"))
	if err != nil {
		return "(unknown)"
	}
	m := regexp.MustCompile(`/kafkametricsreceiver v(\S+)`).FindSubmatch(text)
	if m == nil {
		return "(unknown)"
	}
	return string(m[1])
}

// exporterSettings are those of the receiver's own documentation.
const exporterSettings = `brokers: ["%s"]
scrapers: [brokers, topics, consumers]
collection_interval: 1s
`

// metricsExporter holds the metrics of a cluster, a topic and a group of one
// member to what is true, while the group reads on and the exporter is restarted.
func metricsExporter(ctx context.Context, r *compatRun) error {
	const topic, group, partitions, each = "exported", "exported.group", 3, 20
	if err := createConfigured(ctx, r.c.Node(1).KafkaAddr(), topic, partitions); err != nil {
		return err
	}
	member, err := kgo.NewClient(append(harness.ClientOpts(r.c.Bootstrap()), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())...)
	if err != nil {
		return err
	}
	defer member.Close()
	for round, committed := range [][partitions]int64{{5, 10, 20}, {40, 39, 21}} {
		if err := produceTo(ctx, r.c, topic, partitions, "e", partitions*each); err != nil {
			return err
		}
		if err := commitAt(ctx, member, topic, committed[:]); err != nil {
			return err
		}
		if err := r.exports(ctx, exportedOf(topic, group, int64(each*(round+1)), committed[:])); err != nil {
			return err
		}
	}
	return nil
}

// commitAt has a member that reads its topic commit these offsets.
func commitAt(ctx context.Context, member *kgo.Client, topic string, offsets []int64) error {
	if err := member.PollFetches(ctx).Err(); err != nil {
		return err
	}
	var last []*kgo.Record
	for partition, offset := range offsets {
		last = append(last, &kgo.Record{Topic: topic, Partition: int32(partition), LeaderEpoch: -1, Offset: offset - 1})
	}
	return member.CommitRecords(ctx, last...)
}

// exportedOf are the metrics of a cluster of three with a topic whose partitions
// all end at the same offset.
func exportedOf(topic, group string, end int64, committed []int64) map[string]int64 {
	ofGroup := "{group=" + group + ",topic=" + topic + "}"
	want := map[string]int64{
		"kafka.brokers{}": 3,
		"kafka.topic.partitions{topic=" + topic + "}":       int64(len(committed)),
		"kafka.consumer_group.members{group=" + group + "}": 1,
	}
	for partition, offset := range committed {
		of := fmt.Sprintf("partition=%d,topic=%s}", partition, topic)
		want["kafka.partition.replicas{"+of] = 3
		want["kafka.partition.replicas_in_sync{"+of] = 3
		want["kafka.partition.oldest_offset{"+of] = 0
		want["kafka.partition.current_offset{"+of] = end
		want["kafka.consumer_group.offset{group="+group+","+of] = offset
		want["kafka.consumer_group.lag{group="+group+","+of] = end - offset
		want["kafka.consumer_group.offset_sum"+ofGroup] += offset
		want["kafka.consumer_group.lag_sum"+ofGroup] += end - offset
	}
	return want
}

// exports runs the exporter until all these metrics come out in one round.
func (r *compatRun) exports(ctx context.Context, want map[string]int64) error {
	program, err := exporterProgram()
	if err != nil {
		return err
	}
	settings := filepath.Join(r.c.Dir, "exporter.yaml")
	if err := os.WriteFile(settings, fmt.Appendf(nil, exporterSettings, strings.Join(r.c.Bootstrap(), `", "`)), 0o644); err != nil {
		return err
	}
	a, rounds := &runningApp{name: "kafkametrics", said: harness.NewLines()}, harness.NewLines()
	cmd := exec.Command(program, settings)
	cmd.Stdout, cmd.Stderr = rounds, a.said
	if a.proc, err = harness.StartProcess(a.name, cmd); err != nil {
		return err
	}
	err = a.until(ctx, func(context.Context) error {
		all := rounds.Snapshot()
		if len(all) == 0 {
			return errors.New("no metrics yet")
		}
		var got map[string]int64
		if err := json.Unmarshal([]byte(all[len(all)-1]), &got); err != nil {
			return err
		}
		for name, value := range want {
			if is, there := got[name]; !there {
				return fmt.Errorf("%s is missing", name)
			} else if is != value {
				return fmt.Errorf("%s is %d, want %d", name, is, value)
			}
		}
		return nil
	})
	return errors.Join(err, a.stop(ctx))
}

//go:build e2e

package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// readConsumerOffsets has Kafka's own decoder read a commit from before its start, and then a later one.
func readConsumerOffsets(ctx context.Context, r *compatRun) error {
	const group = "tools.watched"
	member, err := kgo.NewClient(append(harness.ClientOpts(r.c.Bootstrap()), kgo.ConsumerGroup(group), kgo.ConsumeTopics(sharedTopic), kgo.DisableAutoCommit())...)
	if err != nil {
		return err
	}
	defer member.Close()
	if err := commitAt(ctx, member, sharedTopic, []int64{17}); err != nil {
		return err
	}
	d, err := harness.SharedDist()
	if err != nil {
		return err
	}
	a := &runningApp{name: "the reader", said: harness.NewLines()}
	a.proc, err = d.StartJava(r.c.Dir, "org.apache.kafka.tools.consumer.ConsoleConsumer", objectLines{a.said}, a.said, "--bootstrap-server", r.c.Bootstrap()[1],
		"--topic", "__consumer_offsets", "--from-beginning", "--formatter", "org.apache.kafka.tools.consumer.OffsetsMessageFormatter")
	if err != nil {
		return err
	}
	shows := func(offset int) error {
		want := regexp.MustCompile(fmt.Sprintf(`"group":"%s","topic":"%s","partition":0}},"value":{"version":3,"data":{"offset":%d,`, group, sharedTopic, offset))
		return a.until(ctx, func(context.Context) error {
			if !want.MatchString(a.said.Text()) {
				return fmt.Errorf("it has not printed offset %d", offset)
			}
			return nil
		})
	}
	return errors.Join(shows(17), member.CommitRecords(ctx, &kgo.Record{Topic: sharedTopic, LeaderEpoch: -1, Offset: 41}), shows(42), a.stop(ctx))
}

// objectLines ends a line after each record, which the formatter does not.
type objectLines struct{ *harness.Lines }

func (o objectLines) Write(b []byte) (int, error) {
	_, err := o.Lines.Write(bytes.ReplaceAll(b, []byte("}}}"), []byte("}}}\n")))
	return len(b), err
}

package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka opens new logs one after the other, and every later change of a topic waits for them. So a
// large topic is made in steps, between which other topics have their turn.

const (
	leastStep = 32 // partitions
	// mostSteps bounds the work of a very large topic: each step polls all of its partitions.
	mostSteps = 64
)

func stepOf(total int32) int32 { return max(leastStep, total/mostSteps) }

// firstStep returns the partition count to create a topic with: total, if the broker lacks CreatePartitions.
func (a *Admin) firstStep(ctx context.Context, total int32) (int32, error) {
	if total <= stepOf(total) {
		return total, nil
	}
	offered, err := a.ApiVersions(ctx)
	if err != nil {
		return total, err
	}
	if slices.ContainsFunc(offered, func(api kmsg.ApiVersionsResponseApiKey) bool { return api.ApiKey == int16(kmsg.CreatePartitions) }) {
		return stepOf(total), nil
	}
	return total, nil
}

// extendInSteps grows a topic from have to total partitions, and returns when the broker can append to all.
func (a *Admin) extendInSteps(ctx context.Context, name string, have, total int32) (info TopicInfo, err error) {
	for err == nil && have != total {
		have = min(have+stepOf(total), total)
		if err = a.change(ctx, topicChange{kind: changeExtend, name: name, partitions: stepOf(total), total: have}); err == nil {
			info, err = a.awaitWritable(ctx, name, have)
		}
	}
	return info, err
}

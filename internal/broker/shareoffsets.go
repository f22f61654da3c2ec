package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig/groupconfig"
)

// The start offset that Kafka has stored for a share group is not its oldest unacknowledged record. It trails the
// acknowledgements, and is -1 until the first acknowledgement. The lag counts unfinished records, but does not locate them.

// shareOffsets returns where a share group resumes in the given topics (nil: all). If the start offset is -1,
// share.auto.offset.reset decides.
func (a *Admin) shareOffsets(ctx context.Context, group string, topics []kmsg.OffsetFetchRequestTopic) (map[string][]GroupOffset, error) {
	read, err := a.describeShareOffsets(ctx, group, topics)
	if err != nil || len(read) == 0 {
		return nil, err
	}
	reset, err := a.offsetReset(ctx, group)
	if err != nil {
		return nil, err
	}
	starts := make(map[string]map[int32]int64)
	ends := make(map[string]map[int32]int64)
	for _, t := range read {
		var partitions []int32
		for _, p := range t.Partitions {
			partitions = append(partitions, p.Partition)
		}
		if starts[t.Topic], err = a.logs.listOffsets(ctx, logStarts, t.Topic, partitions...); err != nil {
			return nil, err
		}
		if ends[t.Topic], err = a.logs.listOffsets(ctx, logEnds, t.Topic, partitions...); err != nil {
			return nil, err
		}
	}
	// Read again after the log ends: a lag of 0 covers only the records written before it was reported.
	if read, err = a.describeShareOffsets(ctx, group, topics); err != nil {
		return nil, err
	}
	out := make(map[string][]GroupOffset)
	for _, t := range read {
		if err := a.confirmUndecided(ctx, group, t); err != nil {
			return nil, err
		}
		for _, p := range t.Partitions {
			o := continueAt(p.StartOffset, p.Lag, starts[t.Topic][p.Partition], ends[t.Topic][p.Partition], reset)
			o.Group = group
			o.Partition = p.Partition
			out[t.Topic] = append(out[t.Topic], o)
		}
	}
	return out, nil
}

// confirmUndecided asks the broker's share coordinator itself about each start offset of -1. Kafka also reports -1 when that
// coordinator fails, such as while it loads after a restart.
func (a *Admin) confirmUndecided(ctx context.Context, group string, t kmsg.DescribeShareGroupOffsetsResponseGroupTopic) error {
	asked := kmsg.ReadShareGroupStateSummaryRequestTopic{TopicID: t.TopicID}
	for _, p := range t.Partitions {
		if p.StartOffset < 0 {
			asked.Partitions = append(asked.Partitions, kmsg.ReadShareGroupStateSummaryRequestTopicPartition{Partition: p.Partition, LeaderEpoch: -1})
		}
	}
	if asked.Partitions == nil {
		return nil
	}
	resp, err := (&kmsg.ReadShareGroupStateSummaryRequest{GroupID: group, Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{asked}}).RequestWith(ctx, a.caller)
	if errors.Is(err, ErrUnsupported) { // a broker without such a coordinator
		return nil
	} else if err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode == 0 && p.StartOffset >= 0 { // it has loaded since
				p.ErrorCode = kerr.CoordinatorLoadInProgress.Code
			}
			if err := codeError(p.ErrorCode, p.ErrorMessage); err != nil {
				return err
			}
		}
	}
	return nil
}

// continueAt returns where a share group continues in a log. start and lag are -1 if they are not known.
func continueAt(start, lag, logStart, logEnd int64, reset string) GroupOffset {
	o := GroupOffset{Share: true, Offset: start}
	switch {
	case start >= 0 && lag == 0:
		o.Offset = max(start, logEnd)
	case start >= 0:
		o.Again = max(min(logEnd-start-max(lag, 0), logEnd-logStart), 0)
	case reset == "latest": // records written from now on must be delivered
		o.Offset = logEnd
		o.Guessed = logStart < logEnd
	case reset != "earliest":
		o.Guessed = logStart < logEnd
	}
	return o
}

func (a *Admin) offsetReset(ctx context.Context, group string) (string, error) {
	var config groupconfig.Config
	resources, err := requestConfigs(ctx, a.caller, kmsg.ConfigResourceTypeGroupConfig, []string{group}, []string{groupconfig.OffsetReset})
	if resource, listed := resources[group]; listed {
		config.Own, err = settingsOf(resource, anySetting)
	}
	return config.Value(groupconfig.OffsetReset), err
}

func (a *Admin) describeShareOffsets(ctx context.Context, group string, topics []kmsg.OffsetFetchRequestTopic) ([]kmsg.DescribeShareGroupOffsetsResponseGroupTopic, error) {
	req := kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	resp, err := req.RequestWith(ctx, a.caller)
	if err != nil {
		return nil, err
	}
	if len(resp.Groups) != 1 {
		return nil, fmt.Errorf("%w: DescribeShareGroupOffsets without the share group", ErrMalformed)
	}
	g := resp.Groups[0]
	read := slices.DeleteFunc(g.Topics, func(t kmsg.DescribeShareGroupOffsetsResponseGroupTopic) bool {
		return topics != nil && !slices.ContainsFunc(topics, func(asked kmsg.OffsetFetchRequestTopic) bool { return asked.Topic == t.Topic })
	})
	for _, t := range read {
		for _, p := range t.Partitions {
			if err := codeError(p.ErrorCode, p.ErrorMessage); err != nil {
				return nil, err
			}
		}
	}
	return read, codeError(g.ErrorCode, g.ErrorMessage)
}

// ShareDoubt describes how inexact a share group's imported position in one topic may be.
type ShareDoubt struct {
	Group string `json:"group"`
	// Again is the maximum number of acknowledged records that are redelivered.
	Again int64 `json:"again,omitempty"`
	// Guessed are the partitions with an unknown start offset, where undelivered records may be skipped.
	Guessed []int32 `json:"guessed_partitions,omitempty"`
}

// ShareDoubts summarises one topic's offsets by share group. Each group's offsets must be adjacent.
func ShareDoubts(offsets []GroupOffset) (all []ShareDoubt) {
	for _, o := range offsets {
		if o.Again == 0 && !o.Guessed {
			continue
		}
		if len(all) == 0 || all[len(all)-1].Group != o.Group {
			all = append(all, ShareDoubt{Group: o.Group})
		}
		d := &all[len(all)-1]
		d.Again += o.Again
		if o.Guessed {
			d.Guessed = append(d.Guessed, o.Partition)
		}
	}
	for _, d := range all {
		slices.Sort(d.Guessed)
	}
	return all
}

// Lines returns the warnings for the operator who imports the topic.
func (d ShareDoubt) Lines() (all []string) {
	if d.Again > 0 {
		all = append(all, fmt.Sprintf("share group %.200q: up to %d acknowledged records will be delivered again, because the broker "+
			"does not report which they are", d.Group, d.Again))
	}
	if len(d.Guessed) > 0 {
		all = append(all, fmt.Sprintf("share group %.200q has acknowledged nothing in partitions %v, so the broker does not report where "+
			"it began: records that wait for it in those partitions may not be delivered; to get them, stop its members and run "+
			"kafka-share-groups.sh --reset-offsets", d.Group, d.Guessed))
	}
	return all
}

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/fsm/partlog"
	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/segment/staging"
)

// write copies the topics from the backup to the broker, as segment files if possible, and otherwise with Produce requests.
func (a *attempt) write(ctx context.Context, topics []Topic) error {
	if err := forEachTopic(topics, func(t Topic) error { return a.create(ctx, t) }); err != nil {
		return err
	}

	a.setStep(a.plan, "reading")
	last, err := findLastRecords(ctx, a.cfg.Archive, a.sources, a.state, topics)
	if err != nil {
		return err
	}

	before := a.bytes.Load()
	err = a.writeFiles(ctx, topics, last)
	if errors.Is(err, staging.ErrUnusable) {
		a.log.Debug("the restore uses Produce requests", "reason", err)
		a.discardFiles(func(key staging.Key) bool { return slices.Contains(namesOf(topics), key.Name) })
		err = forEachTopic(topics, func(t Topic) error { return a.create(ctx, t) })
	}
	if err != nil {
		return err
	}

	unfinished, err := a.partialTopics(ctx, topics)
	if err != nil {
		return err
	}

	a.plan.Segments = a.plan.Segments && len(unfinished) == 0
	a.bytes.Store(before + spaceOf(topics, a.plan.Segments))
	if len(unfinished) == 0 {
		return nil
	}
	return a.produce(ctx, unfinished, last)
}

// create creates a topic on the broker, or completes an interrupted creation. The broker loads any files that are already sealed.
func (a *attempt) create(ctx context.Context, t Topic) error {
	unadopted, err := a.cfg.Adopter.Unadopted(ctx, t.Name)
	switch {
	case err != nil:
		return err
	case unadopted:
		if loaded, err := a.isLoaded(ctx, t); err != nil {
			return err
		} else if !loaded { // add the partitions that an interrupted creation did not create
			return a.cfg.Broker.ExtendTopic(ctx, t.Name, t.Partitions)
		}
	case a.cfg.Adopter.NameTaken(t.Name):
		return errCreatedMeanwhile
	}

	// This fails while the broker is still deleting an earlier topic with this name.
	_, err = a.cfg.Segments.CreateTopic(ctx, a.plan.stagingKey(t), t.Partitions, noRetentionConfig)
	return err
}

// partialTopic is a topic that has not reached its final log end offsets on the broker.
type partialTopic struct {
	Topic
	ends             map[int32]int64
	writtenOffsets   int64 // both counts are summed over all partitions
	remainingOffsets int64
}

func (a *attempt) partialTopics(ctx context.Context, topics []Topic) (all []partialTopic, _ error) {
	for _, t := range topics {
		_, ends, err := a.cfg.Broker.LogEnds(ctx, t.Name, t.Partitions)
		if err != nil {
			return nil, fmt.Errorf("topic %s: %w", t.Name, err)
		}

		p := partialTopic{Topic: t, ends: ends}
		for n := range t.Partitions {
			p.writtenOffsets += ends[n]
			p.remainingOffsets += max(0, a.state.Partitions[t.tp(n)].End-ends[n])
		}

		if p.writtenOffsets > 0 {
			if err := a.checkOnlyRestored(ctx, t.Name, t.Partitions); err != nil {
				return nil, fmt.Errorf("topic %s: %w", t.Name, err)
			}
		}
		if p.remainingOffsets > 0 {
			all = append(all, p)
		}
	}
	return all, nil
}

// produce writes the topics with Produce requests, resuming at the broker's log end offsets.
func (a *attempt) produce(ctx context.Context, topics []partialTopic, last map[format.TP]*lastRecords) error {
	out := newPipeline(a.cfg.Gate)
	defer out.close()
	if err := out.connect(ctx, a.cfg.Broker); err != nil {
		return fmt.Errorf("connect to the broker: %w", err)
	}

	logs := make(map[format.TP]*Log)
	for _, t := range topics {
		a.bytes.Add(-t.space(false))
		for n := range t.Partitions {
			at := t.tp(n)
			session := out.sessions[len(logs)%len(out.sessions)]
			a.bytes.Add(min(t.ends[n], a.state.Partitions[at].Start) / fillerOffsetsPerByte)
			logs[at] = a.newLog(ctx, t.Topic, t.ends[n], last[at], func(it partlog.Item) error {
				if it.Kind == partlog.Filler && a.shouldStartOver(t) {
					return errRestartAsSegments
				}
				t.remainingOffsets -= int64(it.Count)
				return out.append(ctx, session, t.Name, n, it)
			})
		}
	}

	if err := a.replay(ctx, logs); err != nil {
		return err
	}
	return out.drain(ctx)
}

// newLog returns a Log that resumes at offset end. It reserves disk space for each batch, and then passes the batch to write.
func (a *attempt) newLog(ctx context.Context, t Topic, end int64, last *lastRecords, write func(partlog.Item) error) *Log {
	timestamps := cmp.Or(a.state.Topics[t.ID].Config[kafkaconfig.TimestampType], a.state.Cluster.Defaults[kafkaconfig.TimestampType])
	show := a.showWaiting

	return &Log{End: end, LogAppendTime: timestamps == "LogAppendTime", lastRecords: last, Append: func(it partlog.Item) error {
		if err := a.cfg.ReserveSpace(ctx, int64(it.Length), show); err != nil {
			return err
		}
		if a.cfg.Adopter.NameTaken(t.Name) { // a client created the topic just before the restore began
			return fmt.Errorf("topic %s: %w", t.Name, errCreatedMeanwhile)
		}

		if it.Kind == partlog.Filler {
			a.bytes.Add(int64(it.Count) / fillerOffsetsPerByte)
		} else if t.Compact {
			a.bytes.Add(int64(it.Length))
		}
		return write(it)
	}}
}

func (a *attempt) replay(ctx context.Context, logs map[format.TP]*Log) error {
	a.showWaiting("")
	return Replay(ctx, a.cfg.Archive, a.sources, a.state, logs, func(n int64) { a.bytes.Add(n) })
}

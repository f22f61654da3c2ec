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

// write copies the topics from the backup to the broker: as segment files where it can, and all the rest by Produce.
func (a *attempt) write(ctx context.Context, topics []Topic) error {
	if err := each(topics, func(t Topic) error { return a.create(ctx, t) }); err != nil {
		return err
	}

	a.step(a.plan, "reading")
	last, err := findLast(ctx, a.cfg.Archive, a.chain, a.state, topics)
	if err != nil {
		return err
	}

	before := a.bytes.Load()
	err = a.writeFiles(ctx, topics, last)
	if errors.Is(err, staging.ErrUnusable) {
		a.log.Debug("the restore goes by Produce", "reason", err)
		a.discardFiles(func(key staging.Key) bool { return slices.Contains(namesOf(topics), key.Name) })
		err = each(topics, func(t Topic) error { return a.create(ctx, t) })
	}
	if err != nil {
		return err
	}

	left, err := a.incomplete(ctx, topics)
	if err != nil {
		return err
	}

	a.plan.Segments = a.plan.Segments && len(left) == 0
	a.bytes.Store(before + spaceOf(topics, a.plan.Segments))
	if len(left) == 0 {
		return nil
	}
	return a.produce(ctx, left, last)
}

// create makes a topic on the broker, or completes the one of an earlier attempt. If that had sealed its files, they are loaded.
func (a *attempt) create(ctx context.Context, t Topic) error {
	left, err := a.cfg.Adopter.Unadopted(ctx, t.Name)
	switch {
	case err != nil:
		return err
	case left:
		return a.complete(ctx, t)
	case a.cfg.Adopter.NameTaken(t.Name):
		return errCreatedMeanwhile
	}

	// This fails while the broker still has the deleted topic of that name.
	_, err = a.cfg.Segments.CreateTopic(ctx, a.plan.key(t), t.Partitions, noRetentionConfig)
	return err
}

// complete adds the partitions that an interrupted creation has left out.
func (a *attempt) complete(ctx context.Context, t Topic) error {
	loaded, err := a.loaded(ctx, t)
	switch {
	case err != nil:
		return err
	case !loaded:
		return a.cfg.Broker.ExtendTopic(ctx, t.Name, t.Partitions)
	}

	_, err = a.cfg.Segments.CreateTopic(ctx, a.plan.key(t), t.Partitions, noRetentionConfig)
	return err
}

// partialTopic is a topic of which the broker lacks something.
type partialTopic struct {
	Topic
	ends    map[int32]int64
	written int64 // offsets
	lacking int64
}

func (a *attempt) incomplete(ctx context.Context, topics []Topic) (all []partialTopic, _ error) {
	for _, t := range topics {
		_, ends, err := a.cfg.Broker.LogEnds(ctx, t.Name, t.Partitions)
		if err != nil {
			return nil, fmt.Errorf("topic %s: %w", t.Name, err)
		}

		p := partialTopic{Topic: t, ends: ends}
		for n := range t.Partitions {
			p.written += ends[n]
			p.lacking += max(0, a.state.Partitions[t.place(n)].End+a.plan.Request.SkipOffsets-ends[n])
		}

		if p.written > 0 {
			if _, err := a.ownEnds(ctx, t.Name, t.Partitions); err != nil {
				return nil, fmt.Errorf("topic %s: %w", t.Name, err)
			}
		}
		if p.lacking > 0 {
			all = append(all, p)
		}
	}
	return all, nil
}

// produce continues the topics at the broker's log ends.
func (a *attempt) produce(ctx context.Context, topics []partialTopic, last map[format.Place]*lastRecords) error {
	out := newPipe(a.cfg.Gate)
	defer out.close()
	if err := out.connect(ctx, a.cfg.Broker); err != nil {
		return fmt.Errorf("connect to the broker: %w", err)
	}

	logs := make(map[format.Place]*Log)
	for _, t := range topics {
		a.bytes.Add(-t.space(false))
		for n := range t.Partitions {
			at, session := t.place(n), out.sessions[len(logs)%len(out.sessions)]
			a.bytes.Add(min(t.ends[n], a.state.Partitions[at].Start) / fillersPerByte)
			logs[at] = a.newLog(ctx, t.Topic, t.ends[n], last[at], func(it partlog.Item) error {
				if it.Kind == partlog.Filler && a.startsOver(t) {
					return errStartsOver
				}
				t.lacking -= int64(it.Count)
				return out.append(ctx, session, t.Name, n, it)
			})
		}
	}

	if err := a.replay(ctx, logs); err != nil {
		return err
	}
	return out.drain(ctx)
}

// newLog returns a log that ends at an offset, and gives its batches to one of the two destinations.
func (a *attempt) newLog(ctx context.Context, t Topic, end int64, last *lastRecords, write func(partlog.Item) error) *Log {
	timestamps := cmp.Or(a.state.Topics[t.ID].Config[kafkaconfig.TimestampType], a.state.Cluster.Defaults[kafkaconfig.TimestampType])
	show := a.show

	return &Log{At: end, LogAppendTime: timestamps == "LogAppendTime", last: last, Append: func(it partlog.Item) error {
		if err := a.cfg.Take(ctx, int64(it.Length), show); err != nil {
			return err
		}
		if a.cfg.Adopter.NameTaken(t.Name) { // by a client, a moment before the restore began
			return fmt.Errorf("topic %s: %w", t.Name, errCreatedMeanwhile)
		}

		if it.Kind == partlog.Filler {
			a.bytes.Add(int64(it.Count) / fillersPerByte)
		} else if t.Compact {
			a.bytes.Add(int64(it.Length))
		}
		return write(it)
	}}
}

func (a *attempt) replay(ctx context.Context, logs map[format.Place]*Log) error {
	a.show("")
	return Replay(ctx, a.cfg.Archive, a.chain, a.state, logs, a.plan.Request.SkipOffsets, func(n int64) { a.bytes.Add(n) })
}

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/fsm/partlog"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/replica/copytime"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/failpoint"
)

const (
	ownerPrefix = "restore-"
	// maxOpenLogs limits open files and buffers. Any object may have batches of every partition, and reopening a staged log is
	// slow, so the backup is read once for each chunk of this many partitions.
	maxOpenLogs = 512
)

var errRestartAsSegments = errors.New("the node can write segment files now, so it restarts the restore of a topic")

func (p *Plan) stagingKey(t Topic) staging.Key {
	return staging.Key{Name: t.Name, Owner: ownerPrefix + p.ID}
}

// keepsGaps reports whether the topic's logs may have offset gaps, which nodes accept only in a compacted topic. Only the topic's
// own config counts, because the cluster's default may change before the topic is adopted.
func (t Topic) keepsGaps() bool { return broker.NamesCompact(t.Config) }

// writeFiles restores the topics that are still empty on the broker as segment files, and has the broker load them.
func (a *attempt) writeFiles(ctx context.Context, topics []Topic, last map[format.TP]*lastRecords) error {
	if !a.cfg.Segments.Status().Enabled {
		a.discardFiles(everyKey)
		return nil
	}

	empty, err := a.prepareEmptyTopics(ctx, topics)
	if err != nil || len(empty) == 0 {
		return err
	}

	var partitions []stagedPartition
	staged := make(map[string]*staging.Topic)
	for _, t := range empty {
		staged[t.Name], err = a.stage(ctx, t)
		if err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}

		for n := range t.Partitions {
			partitions = append(partitions, stagedPartition{t, n, staged[t.Name]})
		}
	}

	a.plan.Segments = true
	for chunk := range slices.Chunk(partitions, maxOpenLogs) {
		if err := a.appendToFiles(ctx, chunk, last); err != nil {
			return err
		}
	}

	a.setStep(a.plan, "loading")
	return forEachTopic(empty, func(t Topic) error { return a.loadFiles(ctx, t, staged[t.Name]) })
}

type stagedPartition struct {
	topic  Topic
	number int32
	files  *staging.Topic
}

// appendToFiles appends the backup's batches to the partitions' staged files, resuming at their log end offsets.
func (a *attempt) appendToFiles(ctx context.Context, partitions []stagedPartition, last map[format.TP]*lastRecords) (err error) {
	var opened []*staging.Log
	defer func() {
		for _, l := range opened {
			err = cmp.Or(err, l.Close())
		}
	}()

	logs := make(map[format.TP]*Log)
	for _, p := range partitions {
		out, err := p.files.Partition(p.number)
		if err != nil {
			return err
		}
		opened = append(opened, out)

		at := p.topic.tp(p.number)
		if out.End() == 0 { // StartAt is needed even for offset 0, or the log would start at its first batch
			if err := out.StartAt(a.state.Partitions[at].Start); err != nil {
				return err
			}
		}

		logs[at] = a.newLog(ctx, p.topic, out.End(), last[at], func(it partlog.Item) error {
			if err := a.cfg.Gate.Take(ctx, int64(it.Length)); err != nil { // the broker parses no records here, so only bytes count
				return err
			}
			head, body := it.Wire(noTopic)
			return out.Append(it.Base, head, body)
		})
		logs[at].AllowGaps = p.topic.keepsGaps()
	}
	return a.replay(ctx, logs)
}

// prepareEmptyTopics returns the topics that have no records on the broker yet. It first recreates those that should start over.
func (a *attempt) prepareEmptyTopics(ctx context.Context, topics []Topic) (empty []Topic, _ error) {
	partial, err := a.partialTopics(ctx, topics)
	if err != nil {
		return nil, err
	}

	for _, t := range partial {
		if t.writtenOffsets > 0 && !a.shouldStartOver(t) {
			continue
		}

		if t.writtenOffsets > 0 {
			a.log.Info("restoring a topic again as segment files, which is faster than padding its empty offsets", "topic", t.Name)
			a.discardFiles(func(key staging.Key) bool { return key.Name == t.Name })
			if err := a.recreate(ctx, t.Topic); err != nil {
				return nil, fmt.Errorf("topic %s: %w", t.Name, err)
			}
			a.startedOver[t.Name] = true
		}
		empty = append(empty, t.Topic)
	}
	return empty, nil
}

// shouldStartOver reports whether a topic that is being written with Produce would finish sooner as segment files, for example
// after an operator has enabled them. A topic starts over only once, so that failing files cannot block the restore forever.
func (a *attempt) shouldStartOver(t partialTopic) bool {
	fillers := copytime.Work{Fillers: min(t.Fillers, t.remainingOffsets)}
	return fillers.ByProduce() > 2*t.writeTime(true, 0)+warnAfter && !a.startedOver[t.Name] && a.cfg.Segments.Status().Usable
}

func (a *attempt) stage(ctx context.Context, t Topic) (*staging.Topic, error) {
	empty, err := a.cfg.Broker.Topic(ctx, t.Name)
	if err != nil {
		return nil, err
	}

	config := make(map[string]string)
	maps.Copy(config, a.cfg.Target().Defaults)
	maps.Copy(config, t.Config)
	return a.cfg.Segments.Stage(ctx, a.plan.stagingKey(t), empty, config)
}

// loadFiles replaces the broker's empty topic with one that is loaded from the staged files.
func (a *attempt) loadFiles(ctx context.Context, t Topic, staged *staging.Topic) error {
	if err := staged.Seal(ctx); err != nil {
		return err
	}
	return a.recreate(ctx, t)
}

// isLoaded reports whether the broker's topic was loaded from this restore's files.
func (a *attempt) isLoaded(ctx context.Context, t Topic) (bool, error) {
	info, err := a.cfg.Broker.Topic(ctx, t.Name)
	return err == nil && a.cfg.Segments.Loaded(a.plan.stagingKey(t), info), err
}

// recreate deletes a topic on the broker and creates it again, unless something else has written to it.
func (a *attempt) recreate(ctx context.Context, t Topic) error {
	if err := a.removeUnadopted(ctx, t.Name); err != nil {
		return err
	}
	failpoint.Hit(failpoint.SegmentsDeleted)
	return a.create(ctx, t)
}

func everyKey(staging.Key) bool { return true }

// discardFiles removes staged files of restores. A failure is only logged, because the node tries again when it next starts.
func (r *Restorer) discardFiles(unwanted func(staging.Key) bool) {
	for _, key := range r.cfg.Segments.Keys() {
		if !strings.HasPrefix(key.Owner, ownerPrefix) || !unwanted(key) {
			continue
		}
		if err := r.cfg.Segments.Discard(key); err != nil {
			r.log.Warn("cannot remove a restore's staged files", "topic", key.Name, "error", err)
		}
	}
}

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
	// openLogs bounds the descriptors and buffers. Every object of the backup may have batches of every partition, and a staged log
	// is slow to open again, so the backup is read once for each so many partitions.
	openLogs = 512
)

var errStartsOver = errors.New("the node can write segment files now, so a topic begins again")

func (p *Plan) key(t Topic) staging.Key { return staging.Key{Name: t.Name, Owner: ownerPrefix + p.ID} }

// keepsGaps reports whether the topic's logs may lack batches above their start. Nodes accept that only of a compacted topic.
// Its own config must say so, because a default may change before the adoption.
func (t Topic) keepsGaps() bool { return broker.NamesCompact(t.Config) }

// writeFiles restores the topics that are still empty on the broker as segment files, and has the broker load them.
func (a *attempt) writeFiles(ctx context.Context, topics []Topic, last map[format.Place]*lastRecords) error {
	if !a.cfg.Segments.Status().Enabled {
		a.discardFiles(everyKey)
		return nil
	}

	empty, err := a.emptyTopics(ctx, topics)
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
	for some := range slices.Chunk(partitions, openLogs) {
		if err := a.appendToFiles(ctx, some, last); err != nil {
			return err
		}
	}

	a.step(a.plan, "loading")
	return each(empty, func(t Topic) error { return a.loadFiles(ctx, t, staged[t.Name]) })
}

type stagedPartition struct {
	topic  Topic
	number int32
	files  *staging.Topic
}

// appendToFiles continues some partitions at the ends of their files.
func (a *attempt) appendToFiles(ctx context.Context, partitions []stagedPartition, last map[format.Place]*lastRecords) (err error) {
	var opened []*staging.Log
	defer func() {
		for _, l := range opened {
			err = cmp.Or(err, l.Close())
		}
	}()

	logs := make(map[format.Place]*Log)
	for _, p := range partitions {
		out, err := p.files.Partition(p.number)
		if err != nil {
			return err
		}
		opened = append(opened, out)

		at := p.topic.place(p.number)
		if out.End() == 0 { // also for a start of 0: else the log would start at its first batch
			if err := out.StartAt(a.state.Partitions[at].Start); err != nil {
				return err
			}
		}

		logs[at] = a.newLog(ctx, p.topic, out.End(), last[at], func(it partlog.Item) error {
			if err := a.cfg.Gate.Take(ctx, int64(it.Length)); err != nil { // no broker reads the records, so only bytes count
				return err
			}
			head, body := it.Wire(noTopic)
			return out.Append(it.Base, head, body)
		})
		logs[at].Gaps = p.topic.keepsGaps()
	}
	return a.replay(ctx, logs)
}

// emptyTopics returns the topics of which the broker has nothing yet. It first empties those that start over.
func (a *attempt) emptyTopics(ctx context.Context, topics []Topic) (empty []Topic, _ error) {
	partial, err := a.incomplete(ctx, topics)
	if err != nil {
		return nil, err
	}

	for _, t := range partial {
		if t.written > 0 && !a.startsOver(t) {
			continue
		}

		if t.written > 0 {
			a.log.Info("restoring a topic again as segment files, which is quicker than its fillers", "topic", t.Name)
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

// startsOver reports whether a topic that goes by Produce is better written again as files, as after an operator has allowed
// that. It happens once: files that keep failing must not keep the restore from ending.
func (a *attempt) startsOver(t partialTopic) bool {
	fillers := copytime.Work{Fillers: min(t.Fillers, t.lacking)}
	return fillers.ByProduce() > 2*t.time(true, 0)+longAfter && !a.startedOver[t.Name] && a.cfg.Segments.Status().Usable
}

func (a *attempt) stage(ctx context.Context, t Topic) (*staging.Topic, error) {
	empty, err := a.cfg.Broker.Topic(ctx, t.Name)
	if err != nil {
		return nil, err
	}

	config := make(map[string]string)
	maps.Copy(config, a.cfg.Setting().Defaults)
	maps.Copy(config, t.Config)
	return a.cfg.Segments.Stage(ctx, a.plan.key(t), empty, config)
}

// loadFiles replaces the empty topic by one that is made of the files.
func (a *attempt) loadFiles(ctx context.Context, t Topic, staged *staging.Topic) error {
	if err := staged.Seal(ctx); err != nil {
		return err
	}
	return a.recreate(ctx, t)
}

// loaded reports whether the broker's topic was made of this restore's files.
func (a *attempt) loaded(ctx context.Context, t Topic) (bool, error) {
	info, err := a.cfg.Broker.Topic(ctx, t.Name)
	return err == nil && a.cfg.Segments.Loaded(a.plan.key(t), info), err
}

// recreate deletes a topic on the broker and creates it again, unless something else has written to it.
func (a *attempt) recreate(ctx context.Context, t Topic) error {
	if err := a.remove(ctx, t.Name); err != nil {
		return err
	}
	failpoint.Hit(failpoint.SegmentsDeleted)
	return a.create(ctx, t)
}

func everyKey(staging.Key) bool { return true }

// discardFiles removes staged files of restores. A failure stops no restore, and the node's next start tries again.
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

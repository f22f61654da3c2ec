package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/kafkawire"
)

const (
	// marksPerBatch keeps a batch of marks below every broker's default size limit.
	marksPerBatch = 1000
	// removeTimeout limits the wait for a topic's deletion, because some brokers report success but keep the topic.
	removeTimeout = 30 * time.Second
)

// marksConfig disables retention for the marks (see mark), and flushes each one.
var marksConfig = map[string]string{kafkaconfig.CleanupPolicy: "delete", kafkaconfig.RetentionMs: "-1", kafkaconfig.RetentionBytes: "-1", "flush.messages": "1"}

// mark writes records (marks) to the broker's foreigntopics.MarksTopic that say whether topics are partly restored. Unlike the
// plan, the marks survive the loss of data_dir.
func (r *Restorer) mark(ctx context.Context, names []string, unfinished bool) error {
	marked, err := foreigntopics.Marks(ctx, r.cfg.Broker)
	if err != nil {
		return err
	}
	var records []kafkawire.Record
	for _, name := range names {
		if marked[name] != unfinished {
			records = append(records, foreigntopics.MarkRecord(name, unfinished))
		}
	}
	if len(records) == 0 {
		return nil
	}
	end, err := r.appendMarks(ctx, records)
	if err != nil {
		return fmt.Errorf("record the unfinished topics in topic %s on the broker: %w", foreigntopics.MarksTopic, err)
	}
	if !unfinished && len(records) == len(marked) {
		_, _ = r.cfg.Broker.DeleteRecords(ctx, foreigntopics.MarksTopic, 0, end) // optional: it only shortens later reads
	}
	return nil
}

func (r *Restorer) appendMarks(ctx context.Context, records []kafkawire.Record) (end int64, err error) {
	if _, err = r.cfg.Broker.Topic(ctx, foreigntopics.MarksTopic); err != nil {
		if _, err = r.cfg.Broker.CreateTopic(ctx, foreigntopics.MarksTopic, 1, marksConfig); err != nil {
			return 0, err
		}
	}
	appender := r.cfg.Broker.NewAppender()
	defer func() { _ = appender.Close() }() // each append is awaited
	session, err := appender.Session(ctx)
	if err != nil {
		return 0, err
	}
	for chunk := range slices.Chunk(records, marksPerBatch) {
		raw, err := partlog.WithoutProducer(chunk, !session.Fences())
		if err != nil {
			return 0, err
		}
		a := broker.Append{Topic: foreigntopics.MarksTopic}
		done := make(chan broker.Result, 1)
		a.Body = raw[copy(a.Head[:], raw):]
		session.Append(a, func(r broker.Result) { done <- r })
		select {
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		case got := <-done:
			if err := cmp.Or(got.Err, kerr.ErrorForCode(got.Code)); err != nil {
				return 0, err
			}
			end = got.BaseOffset + int64(len(chunk))
		}
	}
	return end, nil
}

// removeOrphans deletes those of the wanted topics that are partly restored but have no plan. They may be from another restore
// point, so they cannot be resumed.
func (r *Restorer) removeOrphans(ctx context.Context, wanted func(name string) bool) (names []string, err error) {
	marked, err := foreigntopics.Marks(ctx, r.cfg.Broker)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(slices.Sorted(maps.Keys(marked)), func(name string) bool { return !wanted(name) })
	for _, name := range names {
		if err := r.removeUnadopted(ctx, name); err != nil {
			return nil, fmt.Errorf("remove the part of topic %s that an unfinished restore has left on the broker: %w", name, err)
		}
	}
	return names, r.mark(ctx, names, false)
}

// removeUnadopted deletes a topic on the broker, but only if it belongs to no cluster and only a restore has written to it.
func (r *Restorer) removeUnadopted(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if unadopted, err := r.cfg.Adopter.Unadopted(ctx, name); !unadopted {
		return err
	}
	info, err := r.cfg.Broker.Topic(ctx, name)
	if err != nil {
		return err
	}
	if err := r.checkOnlyRestored(ctx, name, info.Partitions); errors.Is(err, errForeignWrite) {
		r.log.Warn("a topic of the restore stays on the broker", "topic", name, "reason", err)
		return nil
	} else if err != nil {
		return err
	}
	return r.cfg.Broker.DeleteTopic(ctx, name)
}

// checkOnlyRestored returns errForeignWrite if anything but a restore wrote to a topic on the broker.
func (r *Restorer) checkOnlyRestored(ctx context.Context, topic string, partitions int32) error {
	starts, ends, err := r.cfg.Broker.LogEnds(ctx, topic, partitions)
	if err != nil {
		return err
	}
	logs := make([]foreigntopics.ForeignPartition, partitions)
	for n := range partitions {
		logs[n] = foreigntopics.ForeignPartition{Start: starts[n], End: ends[n]}
	}
	onlyRestored, err := foreigntopics.OnlyRestored(ctx, r.cfg.Broker, topic, logs)
	if err == nil && !onlyRestored {
		err = errForeignWrite
	}
	return err
}

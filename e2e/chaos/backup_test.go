//go:build e2e

package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/restore"
	"lockstep/kafkawire"
)

// restoredPoints of each generation are checked.
const restoredPoints = 25

// backupRun is the backup of a run.
type backupRun struct {
	store *stores.Store
	acks  []check.Event
	began time.Time // of the history
	logs  map[string]harness.Dump
}

// withBackup adds a backup to the nodes' settings.
func (x *chaos) withBackup(settings func(*harness.Node) []string) func(*harness.Node) []string {
	x.backup = &backupRun{store: stores.Directory(x.t), logs: map[string]harness.Dump{}}
	return func(n *harness.Node) []string {
		if n.Witness {
			return settings(n)
		}
		return x.backup.store.With(append(settings(n), "backup.interval=1s")...)(n)
	}
}

// checkBackup wants each point to be a prefix of the logs that the checker has passed, with everything that
// was acknowledged before it.
func (x *chaos) checkBackup(ctx context.Context, history string) error {
	b, a := x.backup, x.backup.store.Archive()
	if _, err := x.c.Serving()[0].CLI(ctx, "backup", "now"); err != nil {
		return err
	}
	l, err := a.List(ctx, "")
	if err = errors.Join(err, b.readAcks(history), b.readLogs(ctx, x.c.Serving()[0], x.l.topics)); err != nil {
		return err
	}
	checked, all := 0, 0
	for _, g := range l.Generations {
		points := slices.DeleteFunc(slices.Clone(g.Points), func(p archive.Point) bool { return !p.Complete })
		for i := len(points) - 1; i >= 0; i -= 1 + len(points)/restoredPoints {
			if err := b.checkPoint(ctx, a, g, points[i]); err != nil {
				return fmt.Errorf("point %s: %w", points[i], err)
			}
			checked++
		}
		all += len(points)
	}
	if x.t.Logf("%d of %d complete points in %d generations were restored", checked, all, len(l.Generations)); checked < 5 {
		return errors.New("too few complete points")
	}
	return nil
}

func (b *backupRun) readAcks(history string) error {
	file, err := os.Open(history)
	if err != nil {
		return err
	}
	defer file.Close()
	for rows := json.NewDecoder(file); err == nil; {
		var e check.Event
		if err = rows.Decode(&e); e.Kind == check.OK {
			b.acks = append(b.acks, e)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (b *backupRun) readLogs(ctx context.Context, n *harness.Node, topics []loadTopic) (err error) {
	for _, topic := range topics {
		ends := map[int32]int64{}
		for p := range topic.partitions {
			if ends[p], err = harness.EndOffset(ctx, n.Broker.Addr(), topic.name, p); err != nil {
				return err
			}
		}
		if b.logs[topic.name], err = harness.ReadTo(ctx, []string{n.Broker.Addr()}, topic.name, ends, harness.BrokerVersions()); err != nil {
			return err
		}
	}
	return nil
}

func (b *backupRun) checkPoint(ctx context.Context, a *archive.Archive, g *archive.Generation, p archive.Point) error {
	chain, err := g.Chain(p)
	if err != nil {
		return err
	}
	s, err := a.State(ctx, chain)
	if err != nil {
		return err
	}
	logs, counts := map[format.Place]*restore.Log{}, map[string]map[int32]int64{}
	for at := range s.Partitions {
		if name := s.Topics[at.Topic].Name; b.logs[name] != nil {
			if counts[name] == nil {
				counts[name] = map[int32]int64{}
			}
			logs[at] = &restore.Log{Append: prefixOf(b.logs[name][at.Partition], func() { counts[name][at.Partition]++ })}
		}
	}
	if err := restore.Replay(ctx, a, chain, s, logs, 0, func(int64) {}); err != nil {
		return err
	}
	for _, e := range b.acks {
		if at := b.began.Add(e.At); b.logs[e.Topic] != nil && at.Before(p.Time()) && e.Offset >= counts[e.Topic][e.Partition] {
			return fmt.Errorf("it lacks offset %d of %s/%d, which was acknowledged at %s", e.Offset, e.Topic, e.Partition, archive.Stamp(at))
		}
	}
	return nil
}

// prefixOf takes the items of a log, and refuses a record that is not its next.
func prefixOf(log []harness.Stored, took func()) func(partlog.Item) error {
	return func(it partlog.Item) (wrong error) {
		if it.Kind == partlog.Filler {
			return fmt.Errorf("there is no record at offset %d", it.Base)
		}
		err := kafkawire.VisitRecords(it.Batch, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
			offset := it.Base + int64(r.OffsetDelta)
			if len(log) == 0 || log[0].Offset != offset || log[0].Value != string(r.Value) {
				wrong = fmt.Errorf("the brokers do not have %.60q next, at offset %d", r.Value, offset)
				return false
			}
			log = log[1:]
			took()
			return true
		})
		return errors.Join(err, wrong)
	}
}

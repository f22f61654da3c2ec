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
)

// restoredPoints are spread over the run.
const restoredPoints = 12

// backupRun is the backup of a run.
type backupRun struct {
	store *stores.Store
	acks  []check.Event
	began time.Time // of the history
}

// withBackup adds a backup to the nodes' settings.
func (x *chaos) withBackup(settings func(*harness.Node) []string) func(*harness.Node) []string {
	x.backup = &backupRun{store: stores.Chosen(x.t)}
	return func(n *harness.Node) []string {
		if n.Witness {
			return settings(n)
		}
		return x.backup.store.With(append(settings(n), "backup.interval=1s")...)(n)
	}
}

// checkBackup wants each point to be a prefix of the logs that the checker has passed, with everything that
// was acknowledged before it.
func (x *chaos) checkBackup(history string) error {
	ctx, cancel := context.WithTimeout(x.t.Context(), 10*time.Minute)
	defer cancel()
	b, n := x.backup, x.c.Serving()[0]
	if _, err := n.CLI(ctx, "backup", "now"); err != nil {
		return err
	}
	if out, err := b.store.Run(ctx, "verify"); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	points := slices.DeleteFunc(b.store.Complete(), x.began.After)
	if len(points) < restoredPoints {
		return fmt.Errorf("only %d points are complete", len(points))
	}
	if err := b.readAcks(history); err != nil {
		return err
	}
	for _, topic := range x.l.topics {
		log, err := readWhole(ctx, n, topic)
		for i := 1; err == nil && i <= restoredPoints; i++ {
			at := points[i*len(points)/restoredPoints-1]
			if err = b.checkPoint(ctx, n, topic, log, at); err != nil {
				err = fmt.Errorf("%s at %s: %w", topic.name, stores.FormatTime(at), err)
			}
		}
		if err != nil {
			return err
		}
	}
	x.t.Logf("%d topics were restored at %d of %d complete points", len(x.l.topics), restoredPoints, len(points))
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

func readWhole(ctx context.Context, n *harness.Node, topic loadTopic) (_ harness.Dump, err error) {
	ends := map[int32]int64{}
	for p := range topic.partitions {
		if ends[p], err = harness.EndOffset(ctx, n.Broker.Addr(), topic.name, p); err != nil {
			return nil, err
		}
	}
	return harness.ReadTo(ctx, []string{n.Broker.Addr()}, topic.name, ends, harness.BrokerVersions())
}

func (b *backupRun) checkPoint(ctx context.Context, n *harness.Node, topic loadTopic, log harness.Dump, at time.Time) error {
	as := loadTopic{fmt.Sprint(topic.name, "-", at.UnixMilli()), topic.partitions}
	if _, err := n.CLI(ctx, "restore", "--topic", topic.name, "--at", stores.FormatTime(at), "--as", as.name, "--yes"); err != nil {
		return err
	}
	restored, err := readWhole(ctx, n, as)
	if err != nil {
		return err
	}
	for p, records := range restored {
		if len(records) > len(log[p]) || !slices.Equal(records, log[p][:len(records)]) {
			return fmt.Errorf("the %d records of partition %d are not the first of its %d", len(records), p, len(log[p]))
		}
	}
	for _, e := range b.acks {
		if told := b.began.Add(e.At); e.Topic == topic.name && told.Before(at) && e.Offset >= int64(len(restored[e.Partition])) {
			return fmt.Errorf("it lacks offset %d of partition %d, which was acknowledged at %s", e.Offset, e.Partition, stores.FormatTime(told))
		}
	}
	return harness.DeleteTopic(ctx, n.KafkaAddr(), as.name)
}

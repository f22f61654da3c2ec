//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// groupReads is what the members of a load's consumer group have read together. load.mu guards it.
type groupReads struct {
	next     map[harness.TopicPartition]int64 // the offset behind the newest record
	records  int
	repeated int
	// uncommitted counts the records whose commit failed or is under way.
	uncommitted int
}

// commitPause keeps commits a small part of the load.
const commitPause = 250 * time.Millisecond

// commit commits what a member has read, before it allows a rebalance.
func (l *load) commit(cl *kgo.Client, records []*kgo.Record) {
	ctx, cancel := context.WithTimeout(l.clients.readers, 30*time.Second)
	defer cancel()
	var refused *kerr.Error
	err := harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		err := cl.CommitRecords(ctx, records...)
		if e, ok := errors.AsType[*kerr.Error](err); ok && !e.Retriable {
			refused = e
			return nil
		}
		return err
	})
	if err != nil || refused != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.groupReads.uncommitted -= len(records)
}

// noteGroupRead counts a record that a member has read. l.mu is held.
func (l *load) noteGroupRead(r *kgo.Record) {
	g, tp := &l.groupReads, harness.TopicPartition{Topic: r.Topic, Partition: r.Partition}
	g.uncommitted++
	if r.Offset < g.next[tp] {
		g.repeated++
		return
	}
	if r.Offset > g.next[tp] {
		l.found = append(l.found, fmt.Sprintf("the consumer group skipped offsets %d to %d of %v", g.next[tp], r.Offset-1, tp))
	}
	g.next[tp] = r.Offset + 1
	g.records++
}

// awaitGroup returns when the consumer group has read every acknowledged record. It may read
// no more records again than it failed to commit.
func (l *load) awaitGroup(ctx context.Context) {
	var read groupReads
	err := l.waitUntil(ctx, func() bool {
		read = l.groupReads
		for topic, ends := range l.ends {
			for p, end := range ends {
				if read.next[harness.TopicPartition{Topic: topic, Partition: p}] < end {
					return false
				}
			}
		}
		return true
	})
	if err != nil {
		l.fatal("the consumer group does not reach the end: %v", err)
	}
	if read.repeated > read.uncommitted {
		l.fatal("the consumer group read %d records again, but failed to commit only %d", read.repeated, read.uncommitted)
	}
	l.t.Logf("the consumer group read %d records, %d of them again", read.records, read.repeated)
}

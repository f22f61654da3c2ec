//go:build e2e

package e2e

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
)

// groupReads is what the members of a load's consumer group have read together. load.mu guards it.
type groupReads struct {
	next     map[topicPartition]int64 // the offset behind the newest record
	records  int
	repeated int
}

// noteGroupRead counts a record that a member has read. l.mu is held.
func (l *load) noteGroupRead(r *kgo.Record) {
	g, tp := &l.groupReads, topicPartition{r.Topic, r.Partition}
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

// awaitGroup returns when the consumer group has read every acknowledged record. Repeated records
// are only counted: a member that loses its session cannot commit what it has read.
func (l *load) awaitGroup(ctx context.Context) {
	var read groupReads
	err := l.waitUntil(ctx, func() bool {
		read = l.groupReads
		for topic, ends := range l.ends {
			for p, end := range ends {
				if read.next[topicPartition{topic, p}] < end {
					return false
				}
			}
		}
		return true
	})
	if err != nil {
		l.fatal("the consumer group does not reach the end: %v", err)
	}
	l.t.Logf("the consumer group read %d records, %d of them again", read.records, read.repeated)
}

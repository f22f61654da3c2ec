// Package offsetslog shows the catalog's committed offsets as the records of __consumer_offsets, for monitors such
// as Burrow and kminion.
//
// The coordinator numbers them in its memory, from an offset that grows with its term. A later commit or deletion takes
// the next number, and replaces its key's record. So a reader sees a compacted log, and a new coordinator is an offset
// gap, after which everything comes again, with the deletions that the catalog remembers. Nothing is done while nobody
// reads.
package offsetslog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/sys/watch"
)

const (
	// termBits gives each Raft term enough offsets for 10,000 commits a second over two months.
	termBits = 36
	// A scan of all offsets is followed by a pause of leastPause, or of pauseFactor times what it took.
	leastPause    = 100 * time.Millisecond
	pauseFactor   = 50
	tombstonesFor = consumers.DeletionsKeptMs * time.Millisecond
	// tombstonesBytes bounds the retained tombstones. It exceeds the catalog's bound, or dropped ones would be emitted again.
	tombstonesBytes = 8 * consumers.MaxDeletionsBytes
)

// Catalog is the catalog's Raft group, as the leader of one term sees it.
type Catalog interface {
	Read(func(*fsm.Group))
	// ChangedAt returns when the replicated clock was last advanced.
	ChangedAt() time.Time
	// Leads reports whether this node still leads in the term. With confirm it makes a quorum check.
	Leads(ctx context.Context, confirm bool) bool
}

// Log implements proxy.OffsetsLog. Any goroutine may call its methods.
type Log struct {
	Term    uint64
	catalog Catalog

	mu      sync.Mutex
	records []*record // by offset
	byKey   map[key]*record
	next    int64
	index   uint64    // of the catalog, at the last scan
	due     time.Time // of the next scan
}

type key = consumers.OffsetKey

type record struct {
	key         key
	value       consumers.CommittedOffset
	deleted     bool
	offset      int64
	timestampMs int64
	seen        uint64 // the index of the last scan that found it
}

// New returns the log of a term.
func New(term uint64, c Catalog) *Log {
	return &Log{Term: term, catalog: c, byKey: make(map[key]*record), next: int64(term << termBits)}
}

// refresh appends what has changed in the catalog, if a scan is due. l.mu is held.
func (l *Log) refresh() {
	now := time.Now()
	if now.Before(l.due) {
		return
	}
	var groups []string
	last := l.index
	l.catalog.Read(func(s *fsm.Group) {
		l.index = s.Index
		groups = slices.Collect(maps.Keys(s.Catalog.Consumers.Groups))
	})
	if l.index != last {
		var news []*record
		for _, name := range groups { // one at a time, because commits wait for the state's lock
			l.catalog.Read(func(s *fsm.Group) { news = l.compare(news, s, name) })
		}
		l.catalog.Read(func(s *fsm.Group) { news = l.recall(news, s) })
		l.append(news, now)
	}
	l.due = time.Now().Add(max(leastPause, pauseFactor*time.Since(now)))
}

// compare adds a group's new commits to news.
func (l *Log) compare(news []*record, s *fsm.Group, name string) []*record {
	g := s.Catalog.Consumers.Groups[name]
	if g == nil {
		return news
	}
	if len(g.Offsets) > 0 { // drop any group tombstone: the group exists again
		delete(l.byKey, key{Group: name})
	}
	for tp, o := range g.Offsets {
		k := key{Group: name, Topic: s.Catalog.Topics[tp.Topic].Name, Partition: tp.Partition}
		r := l.byKey[k]
		if r == nil || r.deleted || r.value != o {
			r = &record{key: k, value: o, timestampMs: l.wallMs(s, o.CommitMs)}
			l.byKey[k] = r
			news = append(news, r)
		}
		r.seen = l.index
	}
	return news
}

func (l *Log) wallMs(s *fsm.Group, replicatedMs int64) int64 {
	return l.catalog.ChangedAt().UnixMilli() - (s.ClockMs - replicatedMs)
}

// recall adds tombstones from the catalog that scans cannot detect: of whole groups, and from before the first scan.
func (l *Log) recall(news []*record, s *fsm.Group) []*record {
	for k, at := range s.Catalog.Consumers.Deleted {
		exists := false
		if g := s.Catalog.Consumers.Groups[k.Group]; g != nil {
			t := s.Catalog.TopicByName(k.Topic)
			exists = k.Topic == "" || t != nil && hasOffset(g, fsm.TP{Topic: t.ID, Partition: k.Partition})
		}
		if ms := l.wallMs(s, at); !exists && l.byKey[k] == nil && time.Since(time.UnixMilli(ms)) < tombstonesFor {
			l.byKey[k] = &record{key: k, deleted: true, timestampMs: ms}
			news = append(news, l.byKey[k])
		}
	}
	return news
}

func hasOffset(g *consumers.Group, tp fsm.TP) bool {
	_, has := g.Offsets[tp]
	return has
}

// dropTombstones drops tombstones older than a day or beyond tombstonesBytes. The last record always stays, because readers wait
// for it to know that they have caught up.
func (l *Log) dropTombstones(now time.Time) {
	bytes := 0
	for _, r := range slices.Backward(l.records) {
		if !r.deleted || l.byKey[r.key] != r {
			continue
		}
		bytes += r.key.Bytes()
		if r.offset < l.next-1 && (bytes > tombstonesBytes || now.Sub(time.UnixMilli(r.timestampMs)) > tombstonesFor) {
			delete(l.byKey, r.key)
		}
	}
}

// append numbers new commits and deletions, and compacts the log.
func (l *Log) append(news []*record, now time.Time) {
	l.dropTombstones(now)
	for k, r := range l.byKey {
		if !r.deleted && r.seen != l.index {
			l.byKey[k] = &record{key: k, deleted: true, timestampMs: now.UnixMilli()}
			news = append(news, l.byKey[k])
		}
	}
	slices.SortFunc(news, func(a, b *record) int {
		return cmp.Or(cmp.Compare(a.timestampMs, b.timestampMs), a.key.Compare(b.key))
	})
	for _, r := range news {
		r.offset = l.next
		l.next++
	}
	l.records = append(slices.DeleteFunc(l.records, func(r *record) bool { return l.byKey[r.key] != r }), news...)
}

// End implements proxy.OffsetsLog. An empty log ends at its start, so that no reader waits for its last record.
func (l *Log) End() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refresh()
	if len(l.records) == 0 {
		return 0
	}
	return l.next
}

// Search implements proxy.OffsetsLog.
func (l *Log) Search(ms int64) (offset, timestampMs int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refresh()
	for i, r := range l.records {
		if ms >= 0 && r.timestampMs >= ms || ms < 0 && i == len(l.records)-1 {
			return r.offset, r.timestampMs
		}
	}
	return -1, -1
}

// Read implements proxy.OffsetsLog.
func (l *Log) Read(ctx context.Context, from int64, maxBytes int, wait time.Duration) (batches []byte, end int64, code int16) {
	for until := time.Now().Add(wait); ; {
		l.mu.Lock()
		l.refresh()
		rest := l.records[sort.Search(len(l.records), func(i int) bool { return l.records[i].offset >= from }):]
		outside := from < 0 || from > l.next
		batches = encode(rest, maxBytes)
		end = l.next
		if len(rest) == 0 {
			end = from
		}
		l.mu.Unlock()
		switch left := time.Until(until); {
		case !l.catalog.Leads(ctx, outside): // the offset may be a later coordinator's
			return nil, -1, kerr.NotLeaderForPartition.Code
		case outside:
			return nil, -1, kerr.OffsetOutOfRange.Code
		case len(batches) > 0 || left <= 0 || !watch.Pause(ctx, min(left, leastPause)):
			return batches, end, 0
		}
	}
}

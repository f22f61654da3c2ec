package archive

import (
	"context"
	"slices"
	"time"

	"lockstep/internal/backup/format"
)

// A restore continues each log above the offsets that clients may have seen. This file finds out how far the logs have reached,
// and how fast they have grown.

const (
	// rateHistory is how much of a backup before the chosen point is searched for a partition's peak rate.
	rateHistory = 24 * time.Hour
	// minRateInterval keeps one batch between two points in quick succession from looking like a very high rate.
	minRateInterval = 10 * time.Second
)

// TopicLogs is what one cluster's backup knows about the logs of one topic.
type TopicLogs struct {
	Folder     string
	Topic      uint64
	Partitions []PartitionLog

	LastSeen time.Time // the last point that has the topic
	// GoneBy is the first point after LastSeen. If the topic was never deleted, or was left out of the backup, it is LastPoint.
	GoneBy    time.Time
	LastPoint time.Time // the last readable point of the folder
}

// PartitionLog is what a backup knows about the log of one partition.
type PartitionLog struct {
	End     int64     // its highest log end offset, including reserved offsets
	KnownAt time.Time // the last point that confirms End
	// Rate is its peak growth in offsets per second. It is 0 unless HasRate is set, for which two points must know the log.
	Rate    float64
	HasRate bool
}

// Logs returns the logs of all topics that have had one of the names, from rateHistory before the chosen point on. It reads the
// backups of the clusters that may have served the same clients: those with the chosen point's cluster.id, and ownFolder.
func (a *Archive) Logs(ctx context.Context, c *Choice, names []string, ownFolder string) (map[string][]*TopicLogs, error) {
	chosen := c.Chain[len(c.Chain)-1]
	byName := make(map[string][]*TopicLogs)
	for _, name := range names {
		byName[name] = nil
	}

	for _, folder := range c.listing.ClusterFolders() {
		if folder != ownFolder && format.ClusterID(folder) != format.ClusterID(chosen.Generation.ClusterFolder) {
			continue
		}
		generations, _ := c.listing.GenerationsOf(folder, "") // cannot fail: the folder is from this listing
		newest, _ := latest(generations, time.Time{}, false)
		s := &logScan{a: a, folder: folder, byName: byName, sinceMs: min(chosen.TimeMs, newest.TimeMs) - rateHistory.Milliseconds(),
			seen: make(map[uint64]bool), excluded: make(map[string]bool)}
		for _, t := range tipsOf(generations, time.Time{}, false) {
			if err := s.scanBranch(ctx, t); err != nil {
				return nil, err
			}
		}
		s.dateDeletions()
	}
	return byName, nil
}

// logScan reads the headers of one folder's points.
type logScan struct {
	a       *Archive
	folder  string
	sinceMs int64

	byName map[string][]*TopicLogs // it has a key for each wanted name
	seen   map[uint64]bool         // points, by id
	times  []time.Time             // of the readable points

	excluded map[string]bool // the names that backup.exclude has left out at any point
}

// scanBranch reads the recent points up to t, except those that were already read as part of another branch.
func (s *logScan) scanBranch(ctx context.Context, t tip) error {
	b := &branchLogs{scan: s, topics: make(map[uint64]*TopicLogs), cursors: make(map[format.TP]*logCursor)}
	for o, err := range s.a.Headers(ctx, t.unseenChain(s.sinceMs, s.seen)) {
		if IsPermanent(err) { // the log ends of the readable points are then known for an earlier time, which widens the gap
			continue
		} else if err != nil {
			return err
		}
		b.apply(o)
		for _, e := range o.Excluded.Set {
			s.excluded[e.Key] = true
		}
		s.seen[o.Name.ID] = true
		s.times = append(s.times, o.Name.Time())
	}
	b.forget(func(uint64) bool { return true })
	return nil
}

// topic returns nil if the name is not wanted.
func (s *logScan) topic(id uint64, name string) *TopicLogs {
	all, wanted := s.byName[name]
	if !wanted {
		return nil
	}
	for _, l := range all {
		if l.Folder == s.folder && l.Topic == id {
			return l
		}
	}

	l := &TopicLogs{Folder: s.folder, Topic: id}
	s.byName[name] = append(all, l)
	return l
}

func (s *logScan) dateDeletions() {
	slices.SortFunc(s.times, time.Time.Compare)
	for name, all := range s.byName {
		for _, l := range all {
			if l.Folder != s.folder {
				continue
			}
			next, _ := slices.BinarySearchFunc(s.times, l.LastSeen.Add(time.Millisecond), time.Time.Compare)
			l.GoneBy = s.times[min(next, len(s.times)-1)]
			l.LastPoint = s.times[len(s.times)-1]
			if s.excluded[name] {
				l.GoneBy = l.LastPoint
			}
		}
	}
}

// branchLogs follows the logs through consecutive points. Rates are measured only within one topic id and one branch, and
// reserved offsets count as used from the start, so the gap that a restore or a recovery has left is not mistaken for traffic.
type branchLogs struct {
	scan     *logScan
	previous format.Name // the last point that was applied
	topics   map[uint64]*TopicLogs
	cursors  map[format.TP]*logCursor
}

// logCursor is a partition's state in the last point that was applied.
type logCursor struct {
	log *TopicLogs
	end int64
	// current means that points which do not mention the partition confirm its end. That is not so while its Raft group has no
	// leader, for example, because the uploader then keeps the old end.
	current bool
	knownAt time.Time

	// The interval over which the rate is being measured begins here.
	fromEnd  int64
	fromTime time.Time
}

func (b *branchLogs) apply(o *format.Object) {
	if o.Name.ParentID != b.previous.ID { // the changes of a lost point are unknown
		for at, c := range b.cursors {
			b.confirm(at, c)
			c.current = false
		}
	}

	if o.Name.IsSnapshot() {
		listed := make(map[uint64]bool)
		for _, e := range o.Topics.Set {
			listed[e.Key] = true
		}
		b.forget(func(id uint64) bool { return !listed[id] })
	} else if len(o.Topics.Deleted) > 0 {
		b.forget(func(id uint64) bool { return slices.Contains(o.Topics.Deleted, id) })
	}

	for _, e := range o.Topics.Set {
		b.addTopic(e.Key, e.Value, o.Name.Time())
	}
	for _, e := range o.Partitions.Set {
		b.observe(e.Key, e.Value, o.Name.Time())
	}
	b.previous = o.Name
}

func (b *branchLogs) addTopic(id uint64, t format.Topic, now time.Time) {
	l := b.scan.topic(id, t.Name)
	if l == nil {
		return
	}
	b.topics[id] = l
	for len(l.Partitions) < int(t.Partitions) {
		l.Partitions = append(l.Partitions, PartitionLog{KnownAt: now})
	}
}

func (b *branchLogs) observe(at format.TP, part format.Partition, now time.Time) {
	l := b.topics[at.Topic]
	if l == nil || at.Partition < 0 || int(at.Partition) >= len(l.Partitions) {
		return
	}

	end := part.FirstNewOffset()
	c := b.cursors[at]
	if c == nil {
		if end == 0 && !part.FullyStored { // the uploader has not learned the log's end yet
			return
		}
		c = &logCursor{log: l, end: end, knownAt: now, fromEnd: end, fromTime: now}
		b.cursors[at] = c
	}
	b.confirm(at, c)

	if gap := part.ReservedEnd - c.end; gap > 0 { // a new reservation is no traffic
		c.end += gap
		c.fromEnd += gap
	}
	if end != c.end || part.FullyStored {
		c.advance(&l.Partitions[at.Partition], end, now)
	}
	c.current = part.FullyStored
}

// advance moves the cursor to a newer end, and raises the log's peak rate.
func (c *logCursor) advance(log *PartitionLog, end int64, now time.Time) {
	if c.knownAt.Sub(c.fromTime) >= minRateInterval {
		c.fromEnd = c.end
		c.fromTime = c.knownAt
	}
	if now.After(c.fromTime) {
		interval := max(now.Sub(c.fromTime), minRateInterval)
		log.Rate = max(log.Rate, float64(end-c.fromEnd)/interval.Seconds())
		log.HasRate = true
	}
	c.end = end
	c.knownAt = now
}

// confirm records what the previous point says about a partition.
func (b *branchLogs) confirm(at format.TP, c *logCursor) {
	log := &c.log.Partitions[at.Partition]
	if c.current {
		c.advance(log, c.end, b.previous.Time())
	}
	if c.end >= log.End {
		log.End = c.end
		log.KnownAt = c.knownAt
	}
}

// forget stops following topics. The previous point is the branch's last one that has them.
func (b *branchLogs) forget(gone func(topic uint64) bool) {
	for at, c := range b.cursors {
		if gone(at.Topic) {
			b.confirm(at, c)
			delete(b.cursors, at)
		}
	}
	for id, l := range b.topics {
		if !gone(id) {
			continue
		}
		if b.previous.Time().After(l.LastSeen) {
			l.LastSeen = b.previous.Time()
		}
		delete(b.topics, id)
	}
}

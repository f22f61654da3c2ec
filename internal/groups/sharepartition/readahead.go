package sharepartition

import (
	"container/list"
	"context"
	"slices"
	"sort"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// partition is the read-ahead cache of one partition, shared by its share-partitions.
type partition struct {
	m      *Manager
	tp     fsm.TP
	group  *raftnode.Group
	ctx    context.Context // ends with its last share-partition
	cancel context.CancelFunc

	shares  map[string]*served
	chunks  []*chunk // the oldest first
	reading map[wanted]bool
	visible int64 // the broker has the log up to here, at least
	stuck   stuck
}

// stuck records why reads are failing, and since when.
type stuck struct {
	err         error
	since, last time.Time
}

// wanted identifies a read: its first offset, and whether it is read_committed.
type wanted struct {
	from      int64
	committed bool
}

// chunk is the result of a read. Offsets in its range that no piece covers have no record.
type chunk struct {
	offsets
	pieces  []piece
	decided bool // it lies below the stable offset
	bytes   int
	of      *partition
	place   *list.Element
}

// piece is consecutive records of one batch.
type piece struct {
	offsets
	batch *stored
}

type stored struct {
	kafkawire.Batch
	aborted bool
}

const (
	leastRead      = 16 << 10
	mostRead       = 1 << 20
	chunksPerShare = 8
	// retryPause follows a read that failed.
	retryPause = 100 * time.Millisecond
)

func (m *Manager) partition(tp fsm.TP, g *raftnode.Group) *partition {
	if m.partitions[tp] == nil {
		p := &partition{m: m, tp: tp, group: g, shares: make(map[string]*served), reading: make(map[wanted]bool)}
		p.ctx, p.cancel = context.WithCancel(m.ctx)
		m.partitions[tp] = p
	}
	return m.partitions[tp]
}

func (p *partition) closeIfUnused() {
	if len(p.shares) > 0 {
		return
	}
	p.cancel()
	for len(p.chunks) > 0 {
		p.chunks[0].drop()
	}
	delete(p.m.partitions, p.tp)
}

func (p *partition) find(w wanted) *chunk {
	for _, c := range slices.Backward(p.chunks) {
		if c.First <= w.from && w.from < c.End && (c.decided || !w.committed) {
			return c
		}
	}
	return nil
}

// at returns the batch with the record at offset (nil if there is none at this isolation level), and the end of the range for
// which that is true. On a cache miss it starts a read and reports known == false.
func (p *partition) at(offset int64, committed bool) (b *stored, end int64, known bool) {
	c := p.find(wanted{offset, committed})
	if c == nil {
		p.request(wanted{offset, committed})
		return nil, 0, false
	}
	p.m.chunks.MoveToBack(c.place)
	if next := (wanted{c.End, committed}); c.End < p.visible && offset-c.First >= size(c.offsets)/2 && p.find(next) == nil {
		p.request(next)
	}
	switch i := sort.Search(len(c.pieces), func(i int) bool { return c.pieces[i].End > offset }); {
	case i == len(c.pieces):
		return nil, c.End, true
	case c.pieces[i].First > offset:
		return nil, c.pieces[i].First, true
	case committed && c.pieces[i].batch.aborted:
		return nil, c.pieces[i].End, true
	default:
		return c.pieces[i].batch, c.pieces[i].End, true
	}
}

// awaitsRead reports whether committed records are being read for the share-partition.
func (q *served) awaitsRead() bool {
	log := q.of.committedLog(q.rules.committed)
	for w := range q.of.reading {
		if w.committed == q.rules.committed && w.from < log.readable {
			return true
		}
	}
	return false
}

func (p *partition) request(w wanted) {
	if p.reading[w] || p.ctx.Err() != nil {
		return
	}
	p.reading[w] = true
	m := p.m
	bytes := min(max(m.cfg.ReadAheadBytes/(4*len(m.partitions)), leastRead), mostRead)
	m.wg.Go(func() {
		c, visible, err := p.read(w, int32(bytes))
		if err != nil {
			watch.Pause(p.ctx, retryPause)
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(p.reading, w)
		p.noteRead(c, visible, err)
	})
}

// noteRead caches a chunk and serves the waiting requests before it evicts any, so that no read is wasted. Requests that still
// lack records trigger the next read.
func (p *partition) noteRead(c *chunk, visible int64, err error) {
	m := p.m
	p.stuck.last = time.Now()
	if p.stuck.err == nil {
		p.stuck.since = p.stuck.last
	}
	p.stuck.err = err
	if c != nil && p.ctx.Err() == nil {
		c.of = p
		c.place = m.chunks.PushBack(c)
		p.chunks = append(p.chunks, c)
		p.visible = visible
		m.chunkBytes += c.bytes
	}
	for _, q := range p.shares {
		q.dispatch()
	}
	for _, c := range slices.Clone(p.chunks) {
		if len(p.chunks) > chunksPerShare*len(p.shares) || !p.needs(c) {
			c.drop()
		}
	}
	for m.chunkBytes > m.cfg.ReadAheadBytes && m.chunks.Len() > 1 {
		m.chunks.Front().Value.(*chunk).drop()
	}
}

func (p *partition) needs(c *chunk) bool {
	for _, q := range p.shares {
		if rest := q.undone.from(c.First); len(rest) > 0 && rest[0].First < c.End {
			return true
		}
	}
	return false
}

func (c *chunk) drop() {
	p := c.of
	p.chunks = slices.DeleteFunc(p.chunks, func(o *chunk) bool { return o == c })
	p.m.chunks.Remove(c.place)
	p.m.chunkBytes -= c.bytes
}

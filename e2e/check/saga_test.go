package check

import (
	"fmt"
	"time"
)

// saga is a history of a topic from which records leave. It has a clock.
type saga struct {
	story
	now     time.Duration
	seq     int
	changes int
	end     int64
}

const second = time.Second

var (
	keepAll   = Settings{Delete: true}
	tenS      = Settings{Delete: true, Age: 10 * second}
	purge     = Settings{Delete: true, Age: second}
	threeKept = Settings{Delete: true, Bytes: 300}
	compacted = Settings{Compact: true, Tombstones: 5 * second}
)

func (s *saga) wait(d time.Duration) { s.now += d }

func (s *saga) row(e Event) {
	s.now += time.Millisecond
	e.At, e.Topic = s.now, topic
	s.add(e)
}

// request begins a change, and returns what ends it.
func (s *saga) request(to Settings) (end func(Kind)) {
	s.changes++
	number := s.changes
	s.row(Event{Kind: Alter, Seq: number, Settings: &to})
	return func(k Kind) { s.row(Event{Kind: k, Seq: number}) }
}

func (s *saga) set(to Settings) { s.request(to)(Altered) }

// try sends a batch of 100 bytes, and returns its Send row. "-k" is a tombstone of key k.
func (s *saga) try(key string) Event {
	s.seq++
	e := Event{Kind: Send, Producer: "plain", Seq: s.seq, Key: key, Bytes: 100}
	if key != "" && key[0] == '-' {
		e.Key, e.Tombstone = key[1:], true
	}
	s.row(e)
	return e
}

// then adds another row about a record.
func (s *saga) then(e Event, k Kind, offset int64) {
	e.Kind, e.Offset = k, offset
	s.row(e)
}

// write has a record acknowledged for each key.
func (s *saga) write(keys ...string) {
	for _, key := range keys {
		s.then(s.try(key), OK, s.end)
		s.end++
	}
}

// fill writes records without keys.
func (s *saga) fill(n int) { s.write(make([]string, n)...) }

func by(node int) string { return fmt.Sprint("reader-", node) }

// leaderStarts has a node tell the log start as the leader.
func (s *saga) leaderStarts(node int, offset int64) {
	s.row(Event{Kind: Look, By: by(node)})
	s.row(Event{Kind: Start, By: by(node), Offset: offset, Leading: true, Current: true})
}

func (s *saga) followerStarts(node int, offset int64) {
	s.row(Event{Kind: Look, By: by(node)})
	s.row(Event{Kind: Start, By: by(node), Offset: offset})
}

func (s *saga) deleteRecords(offset int64) {
	s.row(Event{Kind: Delete, Offset: offset})
	s.row(Event{Kind: Deleted, Offset: offset})
}

// read adds a scan of a node up to r.End.
func (s *saga) read(node int, current bool, r Reading, offsets ...int64) {
	for _, offset := range offsets {
		r.Add(offset)
	}
	s.row(Event{Kind: Look, By: by(node)})
	s.row(Event{Kind: Scan, By: by(node), Node: node, Current: current, Reading: &r})
}

// gives adds a scan of a follower's whole log.
func (s *saga) gives(node int, offsets ...int64) {
	s.read(node, false, Reading{End: s.end}, offsets...)
}

// finally adds the last scan of a node.
func (s *saga) finally(node int, offsets ...int64) {
	s.read(node, true, Reading{End: s.end, Final: true}, offsets...)
}

func (s *saga) judge(need Need) Report {
	c := New(need)
	for _, e := range s.rows {
		c.Add(e)
	}
	return c.Finish()
}

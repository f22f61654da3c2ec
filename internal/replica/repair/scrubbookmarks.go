package repair

import (
	"path/filepath"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/durable"
)

// Bookmarks let the scrub continue after a restart of the node or the broker. They only determine what is read next. No replica is
// deleted on the basis of a bookmark, so a lost or wrong file does no harm.

const (
	bookmarksFile = "scrub.json"
	storeEvery    = time.Minute
)

// bookmark is how far the scrub has come with a log.
type bookmark struct {
	Passed time.Time `json:"passed"`           // the end of the last pass; before the first, when the scrub first saw the log
	Offset int64     `json:"offset,omitempty"` // an unfinished pass has checked all below it
}

type storedBookmark struct {
	Topic     uint64 `json:"topic_id"`
	Partition int32  `json:"partition"`
	bookmark
}

// resumeAt returns where a pass over the offsets from start up to offset to begins. A hash can be compared only from a hash
// point on.
func (b bookmark) resumeAt(want *fsm.Partition, start, to int64) int64 {
	for _, point := range want.HashPoints {
		if point.Offset <= min(b.Offset, to) {
			start = max(start, point.Offset)
		}
	}
	return start
}

func (s *Scrubber) bookmarkOf(sl *scrubbedLog) bookmark {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sl.mark
}

// firstBookmark returns the bookmark of a log that is new to this process. The caller holds mu.
func (s *Scrubber) firstBookmark(tp fsm.TP) bookmark {
	b := s.stored[tp]
	delete(s.stored, tp)

	if b.Passed.IsZero() || b.Passed.After(time.Now()) {
		b.Passed = time.Now()
	}
	return b
}

func (s *Scrubber) loadBookmarks() {
	if s.cfg.DataDir == "" {
		return
	}

	all, _, err := durable.ReadJSON[[]storedBookmark](filepath.Join(s.cfg.DataDir, bookmarksFile))
	if err != nil {
		s.log.Warn("cannot read the scrub's progress, so it begins again", "file", bookmarksFile, "error", err)
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.stored = make(map[fsm.TP]bookmark, len(all))
	for _, b := range all {
		s.stored[fsm.TP{Topic: b.Topic, Partition: b.Partition}] = b.bookmark
	}
}

// storeBookmarks replaces the file. Partitions appear one by one after a start, so it keeps the bookmarks of partitions that have
// not appeared yet. After an hour it assumes that those partitions were deleted.
func (s *Scrubber) storeBookmarks(started time.Time) {
	var all []storedBookmark
	s.mu.Lock()
	if time.Since(started) > time.Hour {
		s.stored = nil
	}
	for tp, b := range s.stored {
		all = append(all, storedBookmark{tp.Topic, tp.Partition, b})
	}
	for p, sl := range s.logs {
		all = append(all, storedBookmark{p.TP().Topic, p.TP().Partition, sl.mark})
	}
	s.mu.Unlock()

	if s.cfg.DataDir == "" || len(all) == 0 {
		return
	}

	if err := durable.WriteJSON(filepath.Join(s.cfg.DataDir, bookmarksFile), all); err != nil {
		s.log.Warn("cannot store the scrub's progress", "file", bookmarksFile, "error", err)
	}
}

package pipeline

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A follower applies entries when it learns that they are committed. Nobody waits for that if they hold only records, and applying
// many at once costs it less. So a busy leader repeats an older commit index for a short time, which Raft allows.
const (
	repeatCommitFor = 50 * time.Millisecond
	// repeatCommitBytes keeps the entries in the follower's cache, and in its processor's.
	repeatCommitBytes = 256 << 10
	// repeatCommitEntries keeps the follower well within fitness.FarBehind.
	repeatCommitEntries = 16
)

// shownCommit is the commit index that a follower has been sent. The zero value lets the next request carry the newest.
type shownCommit struct {
	index   uint64
	at      time.Time
	bytes   int    // of the entries that were sent since then
	awaited uint64 // the newest entry that somebody may wait for on the follower
}

// commitFor returns the commit index that a request carries. The caller holds leader.mu.
func (p *Pipeline) commitFor(req *raft.AppendEntriesRequest, now time.Time) uint64 {
	shown := &p.shown
	isAwaited := p.leader.cfg.IsAwaited
	for _, e := range req.Entries {
		shown.bytes += len(e.Data)
	}
	if isAwaited == nil || slices.ContainsFunc(req.Entries, isAwaited) {
		shown.awaited = lastIndex(req)
	}

	newest := req.LeaderCommitIndex
	isNeeded := p.due || p.sentCommit == 0 || p.sentCommit < shown.awaited
	isOld := now.Sub(shown.at) >= repeatCommitFor || shown.bytes >= repeatCommitBytes || newest >= shown.index+repeatCommitEntries
	if !isNeeded && !isOld {
		return min(newest, shown.index)
	}
	shown.index = newest
	shown.at = now
	shown.bytes = 0
	return newest
}

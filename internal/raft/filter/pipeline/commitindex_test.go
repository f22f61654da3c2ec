package pipeline

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// busyLeader writes one entry after another to a follower. Each commits the one before it.
type busyLeader struct {
	*Leader
	follower *follower
	last     uint64
	awaited  uint64 // the index of the only entry that somebody waits for
}

func newBusyLeader(t *testing.T) *busyLeader {
	l, all := followers(t, 1)
	b := &busyLeader{Leader: l, follower: all[0], last: 1}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cfg.IsAwaited = func(e *raft.Log) bool { return e.Index == b.awaited }
	return b
}

// write returns the commit index that the follower gets with a new entry.
func (b *busyLeader) write(size int) uint64 {
	b.last++
	req := b.follower.request(b.last, b.last-1)
	req.Entries[0].Data = make([]byte, size)
	if _, err := b.follower.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
		b.follower.t.Fatal(err)
	}
	return b.commit()
}

func (b *busyLeader) commit() uint64 {
	got := b.follower.got()
	if len(got) != 1 {
		b.follower.t.Fatalf("the follower got %d requests", len(got))
	}
	return got[0].LeaderCommitIndex
}

func TestFollowersLearnLateThatRecordsAreCommitted(t *testing.T) {
	// Each function returns the commit index that the follower gets after the first two entries, and the one that it must get.
	for name, next := range map[string]func(*busyLeader) (got, want uint64){
		"another small entry": func(b *busyLeader) (uint64, uint64) { return b.write(1), 1 },
		"a large entry":       func(b *busyLeader) (uint64, uint64) { return b.write(repeatCommitBytes), 3 },
		"an entry after a pause": func(b *busyLeader) (uint64, uint64) {
			<-time.After(repeatCommitFor)
			return b.write(1), 3
		},
		"many entries": func(b *busyLeader) (uint64, uint64) {
			for b.last <= repeatCommitEntries {
				b.write(1)
			}
			return b.write(1), 1 + repeatCommitEntries
		},
		"the entry after an awaited one": func(b *busyLeader) (uint64, uint64) {
			b.awaited = 4
			b.write(1)
			return b.write(1), 4
		},
		"somebody waits": func(b *busyLeader) (uint64, uint64) {
			b.SendCommit(term, 2)
			return b.commit(), 2
		},
		"the leader is idle": func(b *busyLeader) (uint64, uint64) {
			b.follower.ask(3, 2)
			return b.commit(), 2
		},
		"the follower may have restarted": func(b *busyLeader) (uint64, uint64) {
			b.NoteFailure(2)
			return b.write(1), 3
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBusyLeader(t)
				b.write(1)
				b.write(1)
				if got, want := next(b); got != want {
					t.Errorf("the follower gets the commit index %d, want %d", got, want)
				}
			})
		})
	}
}

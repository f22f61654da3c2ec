package pipeline

import (
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func storedUpTo(last uint64, size int) func(uint64) *raft.Log {
	data := make([]byte, size)
	return func(index uint64) *raft.Log {
		if index > last {
			return nil
		}
		return &raft.Log{Index: index, Term: term, Data: data}
	}
}

func TestRequestsAreBoundedByBytes(t *testing.T) {
	for name, tt := range map[string]struct {
		last       uint64
		size, fill int
		want       []int // entries of each request
	}{
		"small entries":   {9000, 1024 - entryOverhead, 64 << 20, []int{4, 4096, 4096, 804}},
		"large entries":   {4, 3 << 19, 64 << 20, []int{2, 2}},
		"above the bound": {2, MaxBytes + 1, 64 << 20, []int{1, 1}},
		"a set number":    {10, 1, 0, []int{4, 4, 2}},
	} {
		entry := storedUpTo(tt.last, tt.size)
		l := NewLeader(Config{MaxEntries: maxEntries, FillBytes: tt.fill, Entry: entry})

		var got []int
		for stored := uint64(0); stored < tt.last; {
			asked := min(stored+maxEntries, tt.last)
			req := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: stored, LeaderCommitIndex: tt.last}
			for lastIndex(req) < asked {
				req.Entries = append(req.Entries, entry(lastIndex(req)+1))
			}

			err := l.Replicate(2, req, &raft.AppendEntriesResponse{Success: true}, func(part *raft.AppendEntriesRequest) error {
				if part.PrevLogEntry != stored || part.Entries[0].Index != stored+1 || part.LeaderCommitIndex != asked {
					t.Errorf("%s: after entry %d comes a request after %d that commits %d", name, stored, part.PrevLogEntry, part.LeaderCommitIndex)
				}
				got, stored = append(got, len(part.Entries)), lastIndex(part)
				return nil
			})
			if err != nil || lastIndex(req) != stored {
				t.Fatalf("%s: Raft counts entry %d, and the follower has %d: %v", name, lastIndex(req), stored, err)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: %d requests, which begin %v; want %v", name, len(got), got[:min(len(got), 5)], tt.want)
		}
	}
}

func TestFillFollowsTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		entry := storedUpTo(1<<30, 1024-entryOverhead)
		l := NewLeader(Config{MaxEntries: maxEntries, FillBytes: MaxBytes, Entry: entry})

		var stored uint64
		replicate := func(entriesPerSecond time.Duration) (timeouts, lastSize int) {
			for range 12 {
				req := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: stored}
				for range maxEntries {
					req.Entries = append(req.Entries, entry(lastIndex(req)+1))
				}

				_ = l.Replicate(2, req, &raft.AppendEntriesResponse{Success: true}, func(part *raft.AppendEntriesRequest) error {
					takes := time.Duration(len(part.Entries)) * time.Second / entriesPerSecond
					<-time.After(min(takes, timeout))
					if takes > timeout {
						timeouts++
						return os.ErrDeadlineExceeded
					}
					stored, lastSize = lastIndex(part), len(part.Entries)
					return nil
				})
			}
			return timeouts, lastSize
		}

		if timeouts, size := replicate(40); timeouts > 2 || size < 100 {
			t.Errorf("on a narrow link %d requests time out, and the last good one has %d entries", timeouts, size)
		}
		if _, size := replicate(100_000); size != MaxBytes/1024 {
			t.Errorf("when the link has recovered, a request has %d entries", size)
		}
	})
}

func TestPipelineFillsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, all := followers(t, 1)
		l.cfg.FillBytes, l.cfg.Entry = MaxBytes, storedUpTo(1000, 1)
		f := all[0]

		f.ask(1+maxEntries, 1000)
		got := f.got()
		if len(got) != 1 || f.reportedUpTo() != 1000 || got[0].LeaderCommitIndex > 4*maxEntries {
			t.Fatalf("%d requests up to entry %d, and the first commits %d", len(got), f.reportedUpTo(), got[0].LeaderCommitIndex)
		}

		f.asked = 1000
		f.ask(1000, 1000)
		if got := f.got(); len(got) != 1 || got[0].LeaderCommitIndex != 1000 {
			t.Errorf("the commit index did not follow: %+v", got)
		}
	})
}

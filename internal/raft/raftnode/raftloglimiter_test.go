package raftnode

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/raft/raftnode/logsize"
)

func TestSmallEntriesMakeASnapshotDue(t *testing.T) {
	t.Parallel()
	for snapshotSize, want := range map[int64]int{0: 20_000, 1 << 20: 20_000, 32 << 20: 131_072} {
		l := newRaftLogLimiter(hclog.NewNullLogger(), 64<<20, 0)
		l.machine = newMachine(0, nil, nil)
		l.machine.checkpoint.snapshotSize.Store(snapshotSize)

		entries := 0
		for ; len(l.due) == 0; entries++ {
			l.noteProgress(30 + logsize.EntryOverhead)
		}
		if entries != want {
			t.Errorf("after a snapshot of %d bytes, the next is due after %d entries, want %d", snapshotSize, entries, want)
		}
	}
}

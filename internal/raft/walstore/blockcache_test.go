package walstore

import (
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// A start reads the whole log, so small entries must share their system calls, in sealed segments and in the newest.
func TestSmallEntriesShareReads(t *testing.T) {
	dir, files := t.TempDir(), &testFiles{Files: NewDisk(hclog.NewNullLogger())}
	l := openOurs(t, dir, 64<<10, files)
	var es entries
	for range 7 {
		must(t, l.StoreLogs(es.add(slices.Repeat([]int{30}, 500)...)))
		es.check(t, l) // caches the blocks before the next write
	}
	must(t, l.Close())

	l = openOurs(t, dir, 64<<10, files)
	defer l.Close()
	files.reads.Store(0)
	es.check(t, l)
	if reads := files.reads.Load(); reads > int64(len(es)/20) {
		t.Errorf("%d entries took %d reads", len(es), reads)
	}
}

package walstore

import (
	"testing"

	"github.com/hashicorp/go-hclog"
)

// storeEach stores batches of these sizes in turn, and reads the log again with raft-wal's own code.
func storeEach(t *testing.T, segmentBytes, batches int, sizes ...int) (files *testFiles, dir string) {
	t.Helper()
	files, dir = &testFiles{Files: NewDisk(hclog.NewNullLogger())}, t.TempDir()
	l := openOurs(t, dir, segmentBytes, files)
	var es entries
	for n := range batches {
		must(t, l.StoreLogs(es.add(sizes[n%len(sizes)])))
	}
	must(t, l.Close())

	again := openLibrary(t, dir, segmentBytes)
	defer again.Close()
	es.check(t, again)
	return files, dir
}

func TestSmallBatchesSeldomReachANewBlock(t *testing.T) {
	files, _ := storeEach(t, 1<<20, 400, 1000)
	if files.firstWrites > 15 {
		t.Errorf("%d of 400 batches wrote to a new block", files.firstWrites)
	}
}

func TestNoZerosBetweenLargeBatches(t *testing.T) {
	files, _ := storeEach(t, 16<<20, 2*smallRun, 100, 2*aheadBytes)
	if stored := smallRun * 2 * aheadBytes; files.bytes > stored*5/4 {
		t.Errorf("wrote %d bytes for %d", files.bytes, stored)
	}
}

func TestZerosStayInTheSegment(t *testing.T) {
	const size = 2 * aheadBytes
	_, dir := storeEach(t, size, 200, 1000)
	if got := len(contents(t, segments(t, dir)[0])); got != size {
		t.Errorf("the segment has %d bytes, want %d", got, size)
	}
}

func TestTornBatchAmongZeros(t *testing.T) {
	dir := t.TempDir()
	l := openOurs(t, dir, 1<<20, nil)
	var es entries
	for range 2 * smallRun {
		must(t, l.StoreLogs(es.add(1000)))
	}
	must(t, l.Close())

	tear(t, dir, es, 3000, func(nth int) bool { return nth == 2 })
	l = openOurs(t, dir, 1<<20, nil)
	defer l.Close()
	for range 2 * smallRun {
		must(t, l.StoreLogs(es.add(10)))
	}
	es.check(t, l)
}

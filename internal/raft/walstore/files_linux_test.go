package walstore

import (
	"os"
	"path/filepath"
	"testing"
)

// Where the file system takes a direct write, it takes all of the log's.
func TestWritesAreDirect(t *testing.T) {
	dir := t.TempDir()
	probe := filepath.Join(t.TempDir(), "probe")
	must(t, os.WriteFile(probe, nil, 0o600))
	w, err := openDirect(probe)
	if err == nil {
		_, err = w.WriteAt(aligned(make([]byte, 2*maxBlock), maxBlock, maxBlock), 0)
		must(t, w.Close())
	}
	l := openOurs(t, dir, 1<<20, nil)
	defer l.Close()
	var es entries
	for _, n := range []int{1, 5000, 100000, 3} {
		must(t, l.StoreLogs(es.add(n)))
	}
	refused := true
	l.filer.files.(*Disk).refused.Do(func() { refused = false })
	if refused != (err != nil) {
		t.Errorf("refused: %t; the probe got %v", refused, err)
	}
}

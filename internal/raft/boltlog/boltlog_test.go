package boltlog

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// data is from a few bytes to several pages long.
func data(index uint64, text string) []byte { return bytes.Repeat([]byte(text), 1+int(index%7)*400) }

func store(t *testing.T, l *Log, from, to uint64, text string) {
	t.Helper()
	var es []*raft.Log
	for i := from; i <= to; i++ {
		es = append(es, &raft.Log{Index: i, Data: data(i, text)})
	}
	check(t, l.StoreLogs(es))
}

// trimmedLog has deleted entries 1 to 400, and keeps 401 to 800.
func trimmedLog(t *testing.T) *Log {
	l, err := Open(filepath.Join(t.TempDir(), "log.db"))
	check(t, err)
	store(t, l, 1, 400, "deleted")
	store(t, l, 401, 800, "kept")
	check(t, l.Erase(t.Context()))
	check(t, l.DeleteRange(1, 400))
	return l
}

func hasDeleted(t *testing.T, l *Log) bool {
	raw, err := os.ReadFile(l.path)
	check(t, err)
	return bytes.Contains(raw, []byte("deleted"))
}

// keepsOnly opens the log again, and wants the kept entries up to last, and nothing of the deleted ones.
func keepsOnly(t *testing.T, l *Log, last uint64) {
	t.Helper()
	check(t, l.Close())
	if hasDeleted(t, l) {
		t.Error("the file has deleted entries")
	}

	l, err := Open(l.path)
	check(t, err)
	defer l.Close()
	for i := uint64(401); i <= last; i++ {
		var e raft.Log
		check(t, l.GetLog(i, &e))
		if !bytes.Equal(e.Data, data(i, "kept")) {
			t.Fatalf("entry %d has changed", i)
		}
	}
}

func TestErase(t *testing.T) {
	l := trimmedLog(t)
	if !hasDeleted(t, l) {
		t.Fatal("bbolt left nothing to erase")
	}

	check(t, l.Erase(t.Context()))
	keepsOnly(t, l, 800)
}

func TestEraseAfterARestart(t *testing.T) {
	l := trimmedLog(t)
	check(t, l.Close())
	l, err := Open(l.path)
	check(t, err)

	check(t, l.Erase(t.Context()))
	keepsOnly(t, l, 800)
}

func TestEraseReadsTheFileIntoThePageCache(t *testing.T) {
	l := trimmedLog(t)
	defer l.Close()
	file, err := os.Open(l.path)
	check(t, err)
	defer file.Close()

	_, _, err = l.stalePages(file)
	check(t, err)

	if rest, err := io.ReadAll(file); err != nil || len(rest) > 0 {
		t.Errorf("%d bytes were not read ahead, %v", len(rest), err)
	}
}

func TestEraseSparesPagesThatAreUsedAgain(t *testing.T) {
	l := trimmedLog(t)
	file, err := os.OpenFile(l.path, os.O_RDWR, 0)
	check(t, err)
	defer file.Close()
	_, stale, err := l.stalePages(file)
	check(t, err)

	store(t, l, 801, 1000, "kept")
	check(t, l.overwrite(file, stale))
	keepsOnly(t, l, 1000)
}

package brokerdisk

import (
	"os"
	"path/filepath"
	"testing"

	"lockstep/internal/broker"
)

func TestForeignDirectories(t *testing.T) {
	const ours, theirs = "topic_id: AQAAAAAAAAAAAAAAAAAAAA\n", "topic_id: AgAAAAAAAAAAAAAAAAAAAA\n"
	root := t.TempDir()
	for name, text := range map[string]string{
		"disk/new/meta.properties": "", "disk/new/a-0/partition.metadata": ours,
		"old/meta.properties": "", "old/a-0/partition.metadata": theirs,
		"no-ids/meta.properties": "", "no-ids/a-0/0.log": "records",
		"just-made/meta.properties": "", "just-made/a-0/0.log": "",
		"no-topic/meta.properties": "", "not-kafka/wal": "",
	} {
		path := filepath.Join(root, name)
		if os.MkdirAll(filepath.Dir(path), 0o755) != nil || os.WriteFile(path, []byte(text), 0o600) != nil {
			t.Fatal("cannot write", path)
		}
	}
	for _, c := range []struct {
		configured, reported string
		id                   byte
		want                 bool
	}{
		{"disk/new", "disk/new", 1, false}, {"disk", "disk/new", 1, false}, {"not-kafka", "disk/new", 1, true},
		{"disk/new", "unseen", 1, false}, {"disk/new", "old", 1, false}, {"just-made", "unseen", 1, false}, {"not-kafka", "unseen", 1, false},
		{"old", "unseen", 1, true}, {"no-ids", "unseen", 1, true}, {"no-topic", "unseen", 1, true},
		{"no-ids", "unseen", 0, false}, {"no-topic", "unseen", 0, true},
	} {
		reported := []broker.LogDir{{Path: filepath.Join(root, c.reported), Partitions: []int32{0}}}
		if got := Foreign([]string{filepath.Join(root, c.configured)}, reported, "a", [16]byte{c.id}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
	for dir, want := range map[string]bool{"no-ids": true, "no-topic": false} {
		if got := PathsHere([]broker.LogDir{{Path: filepath.Join(root, dir), Partitions: []int32{0}}}, "a", [16]byte{}); (got != nil) != want {
			t.Errorf("a broker without topic ids is found at %v, want %t in %s", got, want, dir)
		}
	}
}

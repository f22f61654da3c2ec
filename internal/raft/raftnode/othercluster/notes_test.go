package othercluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/fsm"
)

// A damaged file must not keep the node from noting a cluster again.
func FuzzLoad(f *testing.F) {
	for _, seed := range []string{`{"1": {"incarnation": "a", "message": "m"}}`, "null", `{"1": 7, "2": {}}`, ""} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, raw []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, file), raw, 0o600); err != nil {
			t.Fatal(err)
		}

		var before, after Notes
		if err := before.Load(dir); err != nil && len(before.All()) > 0 {
			t.Fatalf("%v, and yet it has %v", err, before.All())
		}

		want := Note{Incarnation: "b", Message: "new"}
		if err := before.Set(2, want); err != nil {
			t.Fatal(err)
		}
		if err := after.Load(dir); err != nil || after.All()[2] != want {
			t.Errorf("after a restart: %v, %v", after.All(), err)
		}
	})
}

func TestTheLargestTopicsAreNamed(t *testing.T) {
	g := fsm.NewGroup(1)
	for i := range int64(20) {
		tp := fsm.TP{Topic: uint64(i / 2), Partition: int32(i % 2)}
		g.Partitions[tp] = &fsm.Partition{Name: fmt.Sprint("t", i/2), LogStart: 5, NextOffset: 5 + i}
	}

	var topics Topics
	topics.Add(g)
	if got := topics.String(); !strings.HasPrefix(got, "topics t9 (37 offsets), t8 (33 offsets), ") || !strings.HasSuffix(got, "t2 (9 offsets), 2 more") {
		t.Error(got)
	}
}

package monitor

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
)

// Each file is an announcement of a released build with every field set. This build reads all of
// it, and sends each value where that build looks for it.
func TestReleasedAnnouncements(t *testing.T) {
	for _, build := range []string{"5ecf3f4", "296306f"} {
		released, err := os.ReadFile("testdata/announcement-" + build + ".json")
		if err != nil {
			t.Fatal(err)
		}
		var a Announcement
		if err := json.Unmarshal(released, &a); err != nil {
			t.Fatal(err)
		}
		if log := a.Groups[0].Log; build == "296306f" && (log.Room == nil || log.Floor == nil || len(log.FullFollowers) == 0) {
			t.Errorf("%s: the report on the Raft log is %+v", build, log)
		}
		sent, err := json.Marshal(&a)
		if err != nil {
			t.Fatal(err)
		}
		got := valuesByPath(t, sent)
		for path, want := range valuesByPath(t, released) {
			if got[path] != want {
				t.Errorf("%s: %s is %v, want %v", build, path, got[path], want)
			}
		}
	}
}

func valuesByPath(t *testing.T, raw []byte) map[string]any {
	var root any
	if err := json.Unmarshal(raw, &root); err != nil {
		t.Fatal(err)
	}
	values := map[string]any{}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for key, child := range v {
				walk(path+"."+key, child)
			}
		case []any:
			for i, child := range v {
				walk(fmt.Sprintf("%s[%d]", path, i), child)
			}
		default:
			values[path] = v
		}
	}
	walk("", root)
	return values
}

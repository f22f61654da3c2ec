package configs

import (
	"os"
	"strings"
	"testing"
)

func TestSharedSettings(t *testing.T) {
	c := Default().Resolve()
	c.Backup.To = "/backup"
	page, err := os.ReadFile("../docs/operating/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(c.Shared(), "\n") {
		if key, _, _ := strings.Cut(line, "="); !strings.Contains(string(page), "`"+key+"`") {
			t.Errorf("the page lacks %s", key)
		}
	}
	for _, want := range []string{"raft.heartbeat_timeout=500ms\n", "raft.max_entry_bytes=8MiB\n", "backup.keep="} {
		if !strings.Contains(c.Shared(), want) {
			t.Errorf("%q is missing in %q", want, c.Shared())
		}
	}
	if c.Backup.To = ""; strings.Contains(c.Shared(), "backup.") {
		t.Errorf("a node without a backup has %q", c.Shared())
	}
	if c.Node.Witness = true; strings.Contains(c.Shared(), "topics.") {
		t.Errorf("a witness has %q", c.Shared())
	}
}

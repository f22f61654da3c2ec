package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// objectsOf returns the files of a store, in their order.
func objectsOf(t *testing.T, store string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(store, "*", "*", "*"))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestRestoreWithAGapAndAnEmptiedDirectory(t *testing.T) {
	store := t.TempDir()
	c := startConfigured(t, 0, withBackup(t, store))
	c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	c.createTopic(1, "orders", 1)
	var want []string
	var lost string
	for _, part := range []string{"first", "lost", "last"} {
		records := c.produce(c.client(c.kafka(1)), "orders", part, 1, 3)[0]
		c.prints(1, backupCommand, []string{"now"}, 0)
		// Until then the uploader takes a point unasked, which could split the next records.
		c.awaitOutput(2, statusCommand, nil, 0, `backup: complete \d+ s ago, verified \d+ s ago`)
		if part == "lost" {
			lost = slices.Max(objectsOf(t, store))
		} else {
			want = append(want, records...)
		}
	}
	at := regexp.MustCompile(`-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)([\d.]+Z)-`).FindStringSubmatch(filepath.Base(slices.Max(objectsOf(t, store))))
	order := []string{"--topic", "orders", "--as", "back", "--yes", "--at", at[1] + "-" + at[2] + "-" + at[3] + "T" + at[4] + ":" + at[5] + ":" + at[6]}
	if err := os.Remove(lost); err != nil {
		t.Fatal(err)
	}
	c.prints(2, restoreCommand, order, 1, `topic orders may be missing the offsets 3 to 5 of partition 0`, `--accept-gaps`)
	c.prints(2, restoreCommand, append(order, "--accept-gaps"), 0, `warning: topic orders may be missing the offsets 3 to 5`)
	if got := c.offsetsOf(1, "back", want[len(want)-1]); len(got) != len(want) {
		t.Errorf("the topic has %q", got)
	}
	c.prints(2, backupCommand, []string{"now"}, 0)
	c.awaitOutput(3, statusCommand, nil, 0, `backup: complete`, `the backup is damaged in generation 1`)

	folders, _ := filepath.Glob(filepath.Join(store, "*"))                            // the pattern is sound
	if err := os.Rename(folders[0], filepath.Join(t.TempDir(), "gone")); err != nil { // at once, as a share goes
		t.Fatal(err)
	}
	c.prints(2, backupCommand, []string{"now"}, 1, `mount it again`)
	c.awaitOutput(3, statusCommand, nil, 0, `backup: its last point is damaged or gone`)
	c.prints(2, backupCommand, []string{"now", "--full"}, 0, `is complete`)
}

func TestClusterOnCopiesOfItsFilesTakesAFolderOfItsOwn(t *testing.T) {
	store := t.TempDir()
	c := startConfigured(t, 0, withBackup(t, store))
	c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	c.createTopic(1, "orders", 1)
	restart := func(copied ...int32) {
		c.produce(c.client(c.kafka(1)), "orders", "record", 1, 1)
		c.prints(1, backupCommand, []string{"now"}, 0)
		for id := range c.nodes {
			c.stop(id)
		}
		for _, id := range copied {
			cfg, to := &c.nodes[id].cfg, filepath.Join(t.TempDir(), "copy")
			if err := os.CopyFS(to, os.DirFS(cfg.DataDir)); err != nil {
				t.Fatal(err)
			}
			cfg.DataDir = to
		}
		for id := range c.nodes {
			c.start(id)
		}
		c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	}
	restart(1)
	restart(1, 2, 3)
	origin := slices.DeleteFunc(objectsOf(t, store), regexp.MustCompile(`\.copy-`).MatchString)
	c.produce(c.client(c.kafka(1)), "orders", "of the copy", 1, 1)
	c.prints(1, backupCommand, []string{"now"}, 0)
	c.awaitOutput(2, statusCommand, nil, 0, `has taken the folder test-\w+\.copy-\w+, because the nodes run on copies`)
	folders, _ := filepath.Glob(filepath.Join(store, "*")) // the pattern is sound
	if now := slices.DeleteFunc(objectsOf(t, store), regexp.MustCompile(`\.copy-`).MatchString); len(folders) != 2 || !slices.Equal(now, origin) {
		t.Errorf("the folders are %q, and the origin's has\n%q, before\n%q", folders, now, origin)
	}
	c.prints(2, restoreCommand, []string{"--topic", "orders", "--as", "back", "--dry-run"}, 0, `\.copy-`, `back +1 +3 `)
}

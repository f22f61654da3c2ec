package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/node"
)

// refusal changes a bit of a record in a stopped node's Raft log, and returns what the node then says.
func (c *inCluster) refusal(id int32, record string) string {
	c.t.Helper()
	cfg := c.nodes[id].cfg
	files, err := filepath.Glob(filepath.Join(cfg.DataDir, "raft", "group-0", "wal", "*.wal"))
	if err != nil {
		c.t.Fatal(err)
	}
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil {
			c.t.Fatal(err)
		}
		if at := bytes.Index(raw, []byte(record)); at >= 0 {
			raw[at] ^= 1
			writeFile(c.t, file, raw)
		}
	}
	app, err := node.NewProcess(nil, cfg, "", version, hclog.NewNullLogger(), node.LogOutput{Recent: new(recentLog).lines})
	if err == nil {
		err = errors.Join(app.Open(), app.Close())
	}
	if err == nil {
		c.t.Fatalf("node %d starts with a damaged log", id)
	}
	return err.Error()
}

// foundAnew does what the page that a message names says for the only copy, and returns the command with which it ends.
func (c *inCluster) foundAnew(said string) (command []string) {
	c.t.Helper()
	page := regexp.MustCompile(`keep the broker's data, which may be the only copy.* see (\S+/only-copy\.md)`).FindStringSubmatch(said)
	if page == nil {
		c.t.Fatalf("the node says: %s", said)
	}
	manual, err := os.ReadFile(filepath.Join("..", "..", page[1]))
	if err != nil {
		c.t.Fatal(err)
	}
	steps := regexp.MustCompile("(?s)# If no other broker has everything.*Stop all nodes.*Move each `data_dir` aside.*?empty file named `(\\S+)`" +
		".*remove `raft.join` and `raft.founders`.*Start the nodes.*?Run `lockstep ([^`]+)`").FindStringSubmatch(string(manual))
	if steps == nil {
		c.t.Fatalf("%s lacks a step", page[1])
	}
	for id, n := range c.nodes {
		if n.app != nil {
			c.stop(id)
		}
		if err := errors.Join(os.Rename(n.cfg.DataDir, n.cfg.DataDir+"-aside"), os.Mkdir(n.cfg.DataDir, 0o700)); err != nil {
			c.t.Fatal(err)
		}
		writeFile(c.t, filepath.Join(n.cfg.DataDir, steps[1]), nil)
	}
	for id := range c.nodes {
		c.start(id)
	}
	return strings.Fields(steps[2])
}

// A cluster of one node, as during the move to three, has a changed bit in its Raft log.
func TestAdviceKeepsTheOnlyCopy(t *testing.T) {
	c := newFounderCluster(t, 1, nil)
	c.start(1)
	c.founds()
	c.createTopic(1, "orders", 1)
	want := c.produce(c.client(c.kafka(1)), "orders", "paid", 1, 20)[0]
	c.produce(c.client(c.kafka(1)), "orders", "later", 1, 1)
	c.stop(1)

	c.mustRun(1, c.foundAnew(c.refusal(1, "orders"))...)
	if got := c.read(c.kafka(1), "orders", 0, 21); strings.Join(got[:20], " ") != strings.Join(want, " ") {
		t.Errorf("a consumer gets %q, want %q", got, want)
	}
}

// The other broker is excused and lacks records. The replacement, after which the broker may be emptied, is
// refused.
func TestAdviceKeepsTheOnlyCopyBesideAWitness(t *testing.T) {
	c, written := excuseAndTrim(t)
	c.createTopic(1, "damaged", 1)
	c.produce(c.client(c.kafka(1)), "plain", "last", 1, 1)
	c.stop(1)
	said := c.refusal(1, "damaged")
	c.start(2)
	c.awaitOutput(2, membersCommand, []string{"replace", "1"}, 1, `keep the data of that node's broker`)

	adopt := c.foundAnew(said)[1:]
	c.awaitOutput(1, adoptCommand, adopt, 1, `plain: .* --from NODE`)
	c.awaitOutput(1, adoptCommand, []string{"plain", "ledger", "--from", "1", "--discard", "2"}, 0)
	if got := c.offsetsOf(1, "plain", "last-0-0"); int64(len(got)) != written+1 {
		t.Errorf("a consumer gets %d of %d records", len(got), written+1)
	}
	if got := c.offsetsOf(1, "ledger", "lost-0-0"); len(got) != 2 {
		t.Errorf("a consumer gets %q", got)
	}
}

package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/configs"
	"lockstep/internal/ops/doctor"
)

// smallSegments makes the nodes take snapshots and trim their logs after a few records.
func smallSegments(cfg *configs.Config) {
	log := &cfg.Raft.Log
	log.SegmentBytes, log.SnapshotBytes, log.LogRetainBytes = 16<<10, 16<<10, 1
	cfg.Broker.TrustAfter = 10 * time.Millisecond
}

// filled returns a cluster whose node 3 is a witness, with the records of its topic t.
func filled(t *testing.T) (*inCluster, []string) {
	c := startConfigured(t, 3, smallSegments)
	c.awaitHealthy()
	c.createTopic(1, "t", 1)
	records := c.produce(c.client(c.kafka(1), kgo.ProducerBatchCompression(kgo.NoCompression())), "t", strings.Repeat("x", 4<<10), 1, 40)[0]
	c.awaitHealthy()
	return c, records
}

func (c *inCluster) awaitHealthy() {
	c.t.Helper()
	c.awaitOutput(1, statusCommand, nil, 0, `  healthy  .*3/3 nodes, tolerates 1 failure`)
}

func (c *inCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *inCluster) livez(id int32, code int, text string) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.ctx, http.MethodGet, "http://"+c.nodes[id].cfg.Admin.Listen+"/livez", nil)
	c.must(err)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	c.must(err)
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != code || !strings.Contains(string(body), text) {
		c.t.Fatalf("/livez of node %d: %d %s, %v; want %d with %q", id, resp.StatusCode, body, err, code, text)
	}
}

// stillHas writes one more record, and reads all of them.
func (c *inCluster) stillHas(records []string) {
	c.t.Helper()
	records = append(records, c.produce(c.client(c.kafka(1)), "t", "afterwards", 1, 1)[0]...)
	if got := c.read(c.kafka(1), "t", 0, len(records)); !slices.Equal(got, records) {
		c.t.Errorf("read %d records that are not the %d acknowledged ones", len(got), len(records))
	}
}

// deleteDataDir deletes the files of a running node, which may begin to write them again before the last is gone.
func (c *inCluster) deleteDataDir(id int32) {
	c.t.Helper()
	if err := os.RemoveAll(c.nodes[id].cfg.DataDir); !errors.Is(err, syscall.ENOTEMPTY) {
		c.must(err)
	}
}

func (c *inCluster) copyDir(from, to string) {
	c.t.Helper()
	if out, err := exec.CommandContext(c.ctx, "cp", "-R", from+"/.", to).CombinedOutput(); err != nil {
		c.t.Fatalf("%v: %s", err, out)
	}
}

func TestMovedDataDirHoldsItsNodeUntilItIsBack(t *testing.T) {
	c, records := filled(t)
	for _, id := range []int32{2, 3} {
		dir := c.nodes[id].cfg.DataDir
		c.must(os.Rename(dir, dir+"-moved"))
		c.awaitOutput(1, statusCommand, nil, exitFailed, `tolerates (0|no) failure`, `does not vote: files of its data_dir.* were moved`, `next: +move the files back`)
		c.livez(id, http.StatusOK, "[-]disk failed")
		c.prints(id, statusCommand, []string{"--ready"}, exitFailed, `\[-\]member failed`)

		c.must(os.Rename(dir+"-moved", dir))
		c.awaitHealthy()
		c.livez(id, http.StatusOK, "[+]disk ok")
	}
	c.stillHas(records)
}

func TestDeletedDataDirsLoseNothing(t *testing.T) {
	c, records := filled(t)
	for _, id := range []int32{2, 3} {
		c.deleteDataDir(id)
	}
	c.awaitOutput(1, statusCommand, nil, exitFailed, `node 2 .* has written them again`, `node 3 .* has written them again`,
		`next: +take the steps below for nodes 2 and 3`, `next: +stop whatever deleted the files, then restart`)
	c.livez(2, http.StatusServiceUnavailable, "[-]disk failed")
	found, err := doctor.Examine(t.Context(), c.nodes[2].cfg, nil, "")
	c.must(err)
	if !slices.ContainsFunc(found, func(f doctor.Finding) bool {
		return f.Severity == doctor.Error && strings.Contains(f.What+f.Why, "were deleted")
	}) {
		t.Errorf("doctor has no error for it: %+v", found)
	}

	ctx, cancel := context.WithTimeout(c.ctx, time.Second)
	defer cancel()
	unacknowledged := &kgo.Record{Topic: "t", Value: []byte("unacknowledged")}
	cl := c.client(c.kafka(1), kgo.DisableIdempotentWrite())
	cl.Produce(ctx, unacknowledged, func(_ *kgo.Record, err error) {
		if err == nil {
			t.Error("a record was acknowledged while two of three nodes had lost their files")
		}
	})
	<-ctx.Done()
	cl.Close()

	c.deleteDataDir(1) // node 1 has no time to notice it before its stop
	for id := range c.nodes {
		c.stop(id)
	}
	for id := range c.nodes {
		c.start(id)
	}
	c.awaitHealthy()
	c.createTopic(1, "new", 1)
	for id := int32(1); id <= 2; id++ {
		cl := c.client(c.nodes[id].cfg.Broker.BootstrapServer, kgo.ConsumeTopics("t"))
		var got []string
		for len(got) < len(records) && c.ctx.Err() == nil {
			cl.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		}
		if len(got) < len(records) || !slices.Equal(got[:len(records)], records) {
			t.Errorf("the broker of node %d lacks acknowledged records", id)
		}
	}
	c.led(1, "t")
}

func TestOlderCopyInPlaceOfDataDir(t *testing.T) {
	c, records := filled(t)
	for _, id := range []int32{2, 3} {
		dir := c.nodes[id].cfg.DataDir
		older, aside := t.TempDir(), dir+"-aside"
		c.stop(id)
		c.copyDir(dir, older)
		c.start(id)
		c.awaitHealthy()
		records = append(records, c.produce(c.client(c.kafka(1)), "t", "newer", 1, 1)[0]...)

		c.must(os.Rename(dir, aside))
		c.must(os.Rename(older, dir))
		c.must(os.RemoveAll(aside))
		c.awaitOutput(1, statusCommand, nil, exitFailed, `a different file now exists at`, `next: +do not stop that node`)
		c.livez(id, http.StatusOK, "a restart would lose its files")

		c.must(os.Rename(dir, aside))
		c.awaitOutput(1, statusCommand, nil, exitFailed, `has written them again`)
		c.stop(id)
		c.start(id)
		c.awaitHealthy()
	}
	c.stillHas(records)
}

// A copy over the files keeps their inodes. The witness has no broker that would show at its next start that the copy is old.
func TestOverwrittenDataDirDoesNotVoteAgain(t *testing.T) {
	c, records := filled(t)
	c.must(os.WriteFile(filepath.Join(c.nodes[3].cfg.DataDir, "raft", "group-0", "log-end"), make([]byte, 12), 0o600))
	c.awaitOutput(1, statusCommand, nil, exitFailed, `node 3 runs, but does not vote: .*log-end was overwritten`)

	c.stop(3)
	c.start(3)
	c.awaitOutput(1, statusCommand, nil, exitFailed, `node 3 runs, but does not vote: .*(copied|moved)`)
	c.stillHas(records)
}

func TestClusterOfOneSurvivesADeletedDataDir(t *testing.T) {
	c := startConfigured(t, 0, func(cfg *configs.Config) {
		own := slices.DeleteFunc(slices.Clone(cfg.Raft.Peers), func(p configs.Peer) bool { return p.ID != cfg.Node.ID })
		cfg.Raft.Peers, cfg.Raft.LogStore = own, "boltdb"
	})
	c.awaitOutput(1, statusCommand, nil, 0, `  healthy  `)
	c.createTopic(1, "t", 1)
	records := c.produce(c.client(c.kafka(1)), "t", "before", 1, 3)[0]

	c.deleteDataDir(1)
	c.awaitOutput(1, statusCommand, nil, exitFailed, `has written them again`, `next: +stop whatever deleted the files, then restart`)
	c.stop(1)
	c.start(1)
	c.awaitOutput(1, statusCommand, nil, 0, `  healthy  `)
	c.stillHas(records)
}

// A failing /livez would have the node restarted, and only its process has the deleted files.
func TestDeletedDataDirWithOneFileLeftElsewhere(t *testing.T) {
	c := startConfigured(t, 3, func(*configs.Config) {})
	c.awaitHealthy()
	c.createTopic(1, "t", 1)
	records := c.produce(c.client(c.kafka(1)), "t", "before", 1, 3)[0]

	dir := c.nodes[2].cfg.DataDir
	inside, outside := filepath.Join(dir, "bindings.db"), dir+"-bindings"
	c.must(os.Link(inside, outside))
	c.deleteDataDir(2)
	c.awaitOutput(1, statusCommand, nil, exitFailed, `bindings.db was moved or has a hard link`, `next: +do not stop that node`)
	c.livez(2, http.StatusOK, "a restart would lose its files")

	c.must(os.MkdirAll(dir, 0o700))
	c.must(os.Rename(outside, inside))
	c.awaitOutput(1, statusCommand, nil, exitFailed, `has written them again`)
	c.stop(2)
	c.start(2)
	c.awaitHealthy()
	c.stillHas(records)
}

// The nodes create and delete segments and snapshots all the time. None of that is a problem, and the watch follows it.
func TestTrimmedLogIsWrittenAgain(t *testing.T) {
	c, records := filled(t)
	cl := c.client(c.kafka(1), kgo.ProducerBatchCompression(kgo.NoCompression()))
	segments := func() []string {
		found, err := filepath.Glob(filepath.Join(c.nodes[1].cfg.DataDir, "raft", "*", "wal", "*.wal"))
		c.must(err)
		return found
	}
	for trimmed, before := false, segments(); !trimmed; {
		records = append(records, c.produce(cl, "t", strings.Repeat("y", 8<<10), 1, 4)[0]...)
		now := segments()
		trimmed = slices.ContainsFunc(before, func(path string) bool { return !slices.Contains(now, path) })
		before = now
	}
	c.awaitHealthy()

	for id := range c.nodes {
		c.deleteDataDir(id)
	}
	c.awaitOutput(1, statusCommand, nil, exitFailed, `node 1 .* written them again`, `node 2 .* written them again`, `node 3 .* written them again`)
	for id := range c.nodes {
		c.stop(id)
	}
	for id := range c.nodes {
		c.start(id)
	}
	c.awaitHealthy()
	c.stillHas(records)
}

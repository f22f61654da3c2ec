//go:build e2e

package aged

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/e2e/harness"
)

const churnGroups = 3

// churn lets N and then 10 N clients come and go. When they have expired, the second round must have left no more than the first.
func churn(t *testing.T, opts harness.ClusterOpts) {
	opts.Groups = churnGroups
	opts.Prepare = func(_ *testing.T, n *harness.Node) {
		// These stand for a day. A release without the setting ignores it in the environment.
		n.Env = append(n.Env, "LOCKSTEP_RAFT_LOG_MAX_AGE=18s")
		n.Broker.Settings = append(n.Broker.Settings, "producer.id.expiration.ms=18000", "producer.id.expiration.check.interval.ms=1000")
	}
	c := newCluster(t, opts, "raft.max_entry_bytes=2MiB", "raft.segment_bytes=2MiB", "raft.snapshot_bytes=2MiB")
	c.createOld(events.name, events.partitions)
	c.createOld(sink.name, sink.partitions)
	c.awaitTransactionsOn()

	c.comeAndGo(1)
	c.expire()
	c.expectErased(1) // so the Raft logs and the snapshots are younger than the expiry
	afterN := c.levels("after-n")

	c.comeAndGo(10)
	c.awaitReplicas(events)
	c.verify()
	peak := c.levels("peak")
	c.expire()
	c.expectErased(10)

	for i, n := range c.Nodes {
		c.expectLevel(n, afterN[i])

		heap, reported := peak[i].heap-afterN[i].heap, peak[i].state-afterN[i].state
		if heap <= 0 || reported <= 0 {
			t.Errorf("node %d: the heap or the reported state has not grown", n.ID)
		}
		what := fmt.Sprintf("node %d: factor between the growth of the live heap (%.1f MiB) and of the reported state (%.1f MiB)", n.ID, heap/MiB, reported/MiB)
		c.judge(what, max(heap/reported, reported/heap), 2)
	}
	c.verify()
	c.Trusted(t.Context())
}

// expire lets weeks pass on the replicated clocks. They pass until the next clients come, because tombstones expire later.
func (c *cluster) expire() {
	r := c.remembered()
	c.T.Logf("before the expiry: %+v", r)
	if min(r.producers, r.transactionalIDs, r.groups) == 0 {
		c.T.Error("some kind of client has left nothing to expire")
	}

	c.skipWeeks(true)
	c.await("the expiry", func(context.Context) error {
		if left := c.remembered(); left != (remembered{}) {
			return fmt.Errorf("the cluster has %+v", left)
		}
		return nil
	})
}

func (c *cluster) skipWeeks(on bool) {
	for _, n := range c.Nodes {
		c.probe(n, fmt.Sprint("/skip-weeks/", on))
	}
}

// level is what one machine holds.
type level struct {
	heap, state               float64 // bytes: live, and as the node reports its replicated state
	goroutines, openFiles     float64
	files, dataDir, snapshots float64 // the last two in bytes
	brokerProducers           float64
}

func (c *cluster) level(n *harness.Node) level {
	l := level{heap: c.liveHeap(n), goroutines: c.metric(n, "go_goroutines"), openFiles: c.metric(n, "process_open_fds")}

	var reported bool
	if l.state, reported = c.metrics(n)["lockstep_state_memory_bytes"]; !reported { // up to release 1.0.0
		l.state = c.metric(n, "lockstep_state_bytes")
	}

	for name, size := range c.fileSizes(n.DataDir()) {
		l.files++
		l.dataDir += float64(size)
		if strings.Contains(name, "/snapshots/") {
			l.snapshots += float64(size)
		}
	}

	if !c.embedded {
		l.brokerProducers = float64(c.producersAt(n.Broker.Addr(), sink))
	}
	return l
}

func (c *cluster) levels(moment string) (all []level) {
	for _, n := range c.Nodes {
		all = append(all, c.level(n))
		c.keepProfiles(n, moment)
	}
	return all
}

// keepProfiles writes to the run directory, which a failed test leaves.
func (c *cluster) keepProfiles(n *harness.Node, moment string) {
	for _, profile := range []string{"heap", "goroutine"} {
		name := filepath.Join(n.Dir, profile+"-"+moment+".pprof")
		c.must(os.WriteFile(name, []byte(c.probe(n, "/profile/"+profile)), 0o644))
	}
}

type bound struct {
	what         string
	count, limit float64
}

// bounds allow for what varies in an idle node, such as a segment of each Raft log. The snapshots also grow by about 60 KiB,
// in tables that have bounds of their own: the last 1,000 deleted topics, and the spans of the records that stay.
func (c *cluster) bounds(now, afterN level) []bound {
	all := []bound{
		{"live heap in MiB", now.heap / MiB, afterN.heap/MiB + 2},
		{"goroutines", now.goroutines, afterN.goroutines + 15},
		{"open files", now.openFiles, afterN.openFiles + 15},
		{"files in data_dir", now.files, afterN.files + 3*churnGroups},
		{"data_dir in MiB", now.dataDir / MiB, afterN.dataDir/MiB + 2*churnGroups},
		{"snapshots in KiB", now.snapshots / KiB, afterN.snapshots/KiB + 96},
	}
	if !c.embedded { // that broker has no expiry
		all = append(all, bound{"the broker's producers", now.brokerProducers, afterN.brokerProducers + float64(sink.partitions)})
	}
	return all
}

// expectLevel waits for the counts to come down, and judges them.
func (c *cluster) expectLevel(n *harness.Node, afterN level) {
	var bounds []bound
	_ = c.retry(func(context.Context) error { // judged below
		bounds = c.bounds(c.level(n), afterN)
		for _, b := range bounds {
			if b.count > b.limit && !c.T.Failed() {
				return fmt.Errorf("%s has not come down", b.what)
			}
		}
		return nil
	})

	c.keepProfiles(n, "after-10n")
	for _, b := range bounds {
		c.judge(fmt.Sprintf("node %d after 10 N: %s", n.ID, b.what), b.count, b.limit)
	}
}

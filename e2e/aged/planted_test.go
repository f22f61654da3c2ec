//go:build e2e

package aged

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// planted gives the scrub something to find, and lockstep verify something to overlook.
func planted(t *testing.T, opts harness.ClusterOpts) {
	opts.Groups = 1
	c := newCluster(t, opts, "recovery.scrub_interval=5s")
	c.createOld(busy.name, busy.partitions, "retention.bytes", fmt.Sprint(busyBytes))
	c.fill(busy, busyBytes, loadBatchBytes)
	c.startLoad(busy)

	c.run("flipped-bit", (*cluster).scrubFindsAFlippedBit)
	c.run("verify", (*cluster).verifyBesideDeletion)
}

// plant writes a record with a unique text, and returns that when every broker has it in a file.
func (c *cluster) plant(t topic) string {
	mark := rand.Text()
	c.must(c.write(t, harness.FixedBatch(mark).Encode(), 0))
	for _, n := range c.Nodes {
		c.await("the marked record", func(context.Context) error {
			if len(c.filesWith(n.Broker.DataDir(), mark)) == 0 {
				return fmt.Errorf("no file of broker %d has it", n.ID)
			}
			return nil
		})
	}
	return mark
}

func (c *cluster) scrubFindsAFlippedBit() {
	n := c.Node(3)
	last := c.createOld("last", 1)
	mark := c.plant(last)
	c.fill(last, 2*KiB, KiB) // the node also looks at a log's last batch for other reasons
	c.awaitReplicas(last)

	scrubbed := func() float64 { return c.metric(n, "lockstep_scrub_read_bytes_total") }
	c.await("the scrub of the busy topic", func(context.Context) error {
		if scrubbed() < MiB {
			return errors.New("it has not begun")
		}
		return nil
	})

	file := c.filesWith(n.Broker.DataDir(), mark)[0]
	loads := n.LoadsOf(last.name)
	undo := c.flipBit(file, mark)
	before := scrubbed()

	// The pass that is under way may have passed the record, and retention lags.
	const limit = 3 * busyBytes
	found := false
	c.await("the scrub's finding", func(context.Context) error {
		found = c.metric(n, "lockstep_scrub_findings_total") > 0
		if !found && scrubbed()-before <= limit {
			return errors.New("it has none")
		}
		return nil
	})
	read := (scrubbed() - before) / MiB
	if !found {
		c.T.Errorf("the scrub has read %.0f MiB of a broker with %d, and has not found the flipped bit", read, busyBytes/MiB)
		undo()
		return
	}
	c.judge("MiB that the scrub read before it found a flipped bit", read, limit/MiB)

	c.await("the repaired record", func(context.Context) error {
		if len(c.filesWith(n.Broker.DataDir(), mark)) == 0 {
			return errors.New("no file of broker 3 has it")
		}
		return nil
	})
	c.awaitLoad(n, last, loads)
	c.awaitReplicas(last)
	c.verify()
}

// flipBit damages the text in a file.
func (c *cluster) flipBit(name, text string) (undo func()) {
	content, err := os.ReadFile(name)
	c.must(err)
	at := int64(bytes.Index(content, []byte(text)))

	put := func(b byte) {
		file, err := os.OpenFile(name, os.O_WRONLY, 0)
		c.must(err)
		_, err = file.WriteAt([]byte{b}, at)
		c.must(errors.Join(err, file.Close()))
	}
	put(text[0] ^ 1)
	return func() { put(text[0]) }
}

// verifyBesideDeletion deletes the records that lockstep verify has begun to read.
func (c *cluster) verifyBesideDeletion() {
	purged := c.createOld("purged", 1)
	for range 2 {
		c.fill(purged, 64*MiB, 512*KiB)
		c.awaitReplicas(purged)
		end := c.ends(purged)[0]

		before := c.bytesRead(c.Node(1))
		running, done := context.WithCancel(context.Background())
		c.T.Cleanup(func() { <-running.Done() })
		go func() {
			defer done()
			c.verify("--topic", purged.name)
		}()

		for running.Err() == nil && c.bytesRead(c.Node(1)) < before+2*MiB {
			harness.Pause(running, 2*time.Millisecond)
		}
		c.deleteRecords(purged, []int64{end - 2})
		<-running.Done()
	}
}

// expectErased deletes one marked record with its topic and one by retention. Both must leave every file.
func (c *cluster) expectErased(round int) {
	deleted := c.create(fmt.Sprint("deleted-", round), 1)
	expired := c.create(fmt.Sprint("expired-", round), 1)
	marks := []string{c.plant(deleted), c.plant(expired)}
	c.must(c.delete(deleted))
	c.configure(expired, "retention.ms", "1")

	err := c.retry(func(context.Context) error {
		for _, n := range c.Nodes {
			for _, dir := range []string{n.DataDir(), n.Broker.DataDir()} {
				for _, mark := range marks {
					if files := c.filesWith(dir, mark); len(files) > 0 {
						return fmt.Errorf("it is in %s", files)
					}
				}
			}
		}
		return nil
	})
	if err != nil {
		c.T.Errorf("a deleted record is not erased: %v", err)
	}
	c.must(c.delete(expired))
}

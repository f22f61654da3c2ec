package verify

import (
	"errors"
	"testing"
	"time"

	"lockstep/internal/admin"
)

// rekey gives a node other hashes for the same log.
func rekey(n *fakeNode) {
	n.batches = logOf(3, 1, 4, 2)
	for i := range n.batches {
		n.batches[i].CRC, n.batches[i].Hash = ^n.batches[i].CRC, "keyed "+n.batches[i].Hash
	}
	n.info.HashKey, n.info.Hash = "key", n.batches[3].Hash
}

// An upgrade ends during the comparison: node 1 has the key before the digests, the others later.
func TestKeyArrivesDuringTheComparison(t *testing.T) {
	nodes := three(t)
	nodes[0].batches[0].CRC++
	for i, n := range nodes {
		n.onAsk = func(n *fakeNode) {
			if n.asked == 2+i {
				rekey(n)
			}
		}
	}
	r := check(t, nodes, func(c *Config) { c.Wait = time.Minute })
	if !r.Identical || r.Partitions[0].Digest != nodes[0].info.Hash {
		t.Errorf("%+v, %+v", r, r.Partitions[0])
	}
}

// Hashes that are withheld are equal, and prove nothing.
func TestWithheldHashesAreNotCompared(t *testing.T) {
	nodes := three(t)
	for _, n := range nodes {
		n.info.HashKey, n.info.Hash = admin.UnknownKey, ""
	}
	client := admin.NewClient(nil)
	defer client.Close()
	if _, err := Run(t.Context(), client, Config{Addrs: []string{nodes[0].addr()}}); !errors.Is(err, ErrOtherKeys) {
		t.Error(err)
	}
}

package saved

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"sort"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// A batch that no node wrote exists only on this broker. A batch that a node wrote usually exists on the other brokers too, unless
// its loss was accepted or a recovery reused its offsets for other records. Such a batch is therefore looked up in a peer's
// replica.

// rememberedBatches exceeds the appends that a node has in flight to one partition.
const rememberedBatches = 16

// A peer may get a batch a moment later than this broker.
const (
	lagTries = 50
	lagPause = 100 * time.Millisecond
)

var errPeerLags = errors.New("its replica does not reach that offset yet")

// comparison decides which batches of one partition must be saved. It takes them in offset order.
type comparison struct {
	topic     *Topic
	tp        fsm.TP
	isReplica bool
	isCopy    bool // see Topic.IsCopy
	committed Partition
	inCluster bool

	// shift counts the offsets of foreign and repeated batches. The node's later appends have offsets that are too high by this amount.
	shift  int64
	recent []partlog.Header // of the node's newest batches, without their offsets

	peer       peerWindow
	lastValues *repair.Offsets // see findLastValues; nil: not looked for yet
}

// peerWindow is the newest response of a peer.
type peerWindow struct {
	from, to   int64 // the offsets that the response covers
	start, end int64 // of the peer's log
	batches    []kafkawire.Batch

	decoded  kafkawire.Batch
	payloads map[int64][]byte // of decoded, by offset
}

func (c *comparison) forgetPeer() { c.peer = peerWindow{} }

// unique returns what is to be saved of a batch, nil if the cluster has all of its records or has deleted them on purpose.
func (c *comparison) unique(ctx context.Context, stored kafkawire.Batch) (kafkawire.Batch, error) {
	hasRecords := stored.Count() > 0 && !stored.IsControl() && !stored.IsFiller()
	if writer, ours := partlog.TopicOf(stored); ours && c.isReplica && stored.BaseOffset() >= c.committed.AdoptedEnd && c.topic.Deleted(writer) {
		return nil, nil
	}

	b := stored
	if !c.isCopy {
		b = partlog.AsCommitted(c.tp.Topic, c.committed.AdoptedEnd, stored)
	}
	foreign := !c.inCluster || partlog.Foreign(c.tp.Topic, b) != ""
	if foreign {
		c.shift += int64(b.LastOffsetDelta()) + 1
	}
	switch {
	case !hasRecords:
		return nil, nil
	case foreign:
		return stored, nil
	case c.isRepeat(b):
		return nil, nil
	}

	// The cluster's retention and compaction never applied to an unrelated topic that merely has the same name.
	mayBeDeleted := c.isReplica || partlog.Foreign(c.tp.Topic, stored) == ""
	missing, inGap, err := c.missingOnPeer(ctx, b, max(0, b.BaseOffset()-c.shift), mayBeDeleted)
	if missing && c.shift > 0 { // the foreign batches may have taken the place of committed ones
		if missing, inGap, err = c.missingOnPeer(ctx, b, b.BaseOffset(), mayBeDeleted); !missing {
			c.shift = 0
		}
	}

	if missing || err != nil {
		return stored, err
	}
	return c.lastValuesOf(ctx, stored, inGap)
}

// isRepeat reports whether the broker has stored one of the node's appends twice.
func (c *comparison) isRepeat(b kafkawire.Batch) bool {
	h := partlog.Of(b).Header
	h.Base = 0
	if slices.Contains(c.recent, h) {
		c.shift += int64(h.Count)
		return true
	}

	c.recent = append(c.recent[max(0, len(c.recent)+1-rememberedBatches):], h)
	return false
}

// missingOnPeer compares a batch with the peer's log from base on. Copies and compaction put the same records into different
// batches, so batches that differ are compared record by record. inGap are the records that fall into a gap of the peer's log,
// where compaction may have removed them.
func (c *comparison) missingOnPeer(ctx context.Context, b kafkawire.Batch, base int64, mayBeDeleted bool) (missing bool, inGap []kafkawire.Record, err error) {
	theirs, err := c.peerBatch(ctx, base)
	if err != nil {
		return false, nil, err
	}
	if theirs != nil && theirs.BaseOffset() == base && bytes.Equal(theirs[kafkawire.BatchHeaderLen:], b[kafkawire.BatchHeaderLen:]) {
		return false, nil, nil
	}

	malformed := kafkawire.VisitRecords(b, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
		offset := base + int64(r.OffsetDelta)
		var payload []byte
		payload, err = c.peerRecord(ctx, offset)

		switch {
		case err != nil:
			return false
		case payload != nil:
			missing = !bytes.Equal(payload, r.Payload)
		case offset < c.peer.start:
			missing = !mayBeDeleted
		default:
			missing = !mayBeDeleted || offset >= c.peer.end || c.committed.Lost.Cover(offset, offset+1)
			inGap = append(inGap, r)
		}
		return !missing
	})
	return missing || malformed != nil, inGap, err
}

// peerRecord returns the key, value and headers that the peer has at an offset, nil if it has no record there.
func (c *comparison) peerRecord(ctx context.Context, offset int64) ([]byte, error) {
	b, err := c.peerBatch(ctx, offset)
	if b == nil {
		return nil, err
	}

	w := &c.peer
	if w.decoded == nil || w.decoded.BaseOffset() != b.BaseOffset() {
		w.decoded = b
		w.payloads = make(map[int64][]byte)
		if !b.IsFiller() {
			err = kafkawire.VisitRecords(b, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
				w.payloads[b.BaseOffset()+int64(r.OffsetDelta)] = r.Payload
				return true
			})
		}
	}
	return w.payloads[offset], err
}

// peerBatch returns the peer's batch that spans an offset, nil if there is none.
func (c *comparison) peerBatch(ctx context.Context, offset int64) (kafkawire.Batch, error) {
	if offset < c.peer.from || offset >= c.peer.to {
		if err := c.readPeer(ctx, offset); err != nil {
			return nil, err
		}
	}

	batches := c.peer.batches
	i := sort.Search(len(batches), func(i int) bool { return partlog.LastOffset(batches[i]) >= offset })
	if i == len(batches) || batches[i].BaseOffset() > offset {
		return nil, nil
	}
	return batches[i], nil
}

func (c *comparison) readPeer(ctx context.Context, offset int64) error {
	got, err := c.topic.ReadPeer(ctx, c.tp, offset)
	for try := 0; err == nil && offset >= got.End && offset < c.committed.End; try++ {
		if try == lagTries || !watch.Pause(ctx, lagPause) {
			return errPeerLags
		}
		got, err = c.topic.ReadPeer(ctx, c.tp, offset)
	}
	if err != nil {
		return err
	}

	c.peer = peerWindow{from: offset, to: got.End, start: got.Start, end: got.End}
	switch {
	case offset < got.Start:
		c.peer.to = got.Start
	case offset >= got.End:
		c.peer.to = math.MaxInt64
	}

	for b, err := range kafkawire.Batches(got.Batches) {
		if err != nil {
			return err
		}
		c.peer.batches = append(c.peer.batches, b)
		c.peer.to = partlog.LastOffset(b) + 1
	}
	return nil
}

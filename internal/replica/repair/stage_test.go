package repair

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

var errInterrupted = errors.New("the node stops")

// loadedLog gives the local broker its batches as a load does: at their offsets, and without a check of sequences.
type loadedLog struct {
	w              *copyWorld
	room           int // batches until the copy is interrupted; negative: it is not
	resets, filled int
}

func (f *loadedLog) End() int64            { return f.w.local.end }
func (f *loadedLog) Last() kafkawire.Batch { return f.w.local.last() }

func (f *loadedLog) StartAt(offset int64) error {
	f.w.local.start, f.w.local.end = offset, offset
	f.w.p.flatEnd = f.w.want().NextOffset
	return nil
}

func (f *loadedLog) Reset() error {
	f.w.local.empty()
	f.resets++
	return nil
}

func (f *loadedLog) Read(from, to int64, maxBytes int32) ([]byte, error) {
	raw, _, err := f.w.local.Range(f.w.t.Context(), "", 0, from, to, maxBytes)
	return raw, err
}

func (f *loadedLog) Append(base int64, head [kafkawire.BatchHeaderLen]byte, body []byte) error {
	if f.room == 0 {
		return errInterrupted
	}
	f.room--

	p, b := f.w.local, kafkawire.Batch(slices.Concat(head[:], body))
	if base < p.end || !b.ChecksumOK() {
		return fmt.Errorf("a bad batch at offset %d, behind %d", base, p.end)
	}
	binary.BigEndian.PutUint64(b, uint64(base))

	it := partlog.Of(b)
	p.batches, p.end = append(p.batches, b), it.End()
	f.w.p.flatEnd = it.FlatEndAfter(f.w.p.flatEnd, f.w.want().NextOffset)
	if it.Kind == partlog.Filler {
		f.filled += int(it.Count)
	}

	if it.ByCopyProducer() {
		delete(p.txns.producers, it.Producer)
	}
	if partlog.NeedsFlatCopy(b) {
		return p.txns.take(b)
	}
	p.pid, p.epoch, p.seq = b.ProducerID(), it.Epoch, it.After().Next.Sequence
	return nil
}

func (f *loadedLog) stage(room int) error {
	f.room = room
	return f.w.c.Stage(copyContext(f.w.t), f.w.p, f.w.want(), f)
}

// stageUpTo is interrupted again and again. If it is given up, Produce does the rest.
func (w *txnWorld) stageUpTo(checkpoint *fsm.Group, givenUp bool) {
	now := w.group
	defer func() { w.group = now }()
	w.group = checkpoint

	f, err := &loadedLog{w: w.copyWorld}, errInterrupted
	for errors.Is(err, errInterrupted) {
		err = f.stage(1 + w.rng.IntN(10))
		if givenUp && errors.Is(err, errInterrupted) {
			err = w.fill(copyContext(w.t))
		}
	}
	if err != nil || f.filled > 1 || f.resets > 0 || w.local.end != w.want().NextOffset {
		w.t.Fatalf("the log ends at %d of %d, with %d fillers, after %d new beginnings: %v", w.local.end, w.want().NextOffset, f.filled, f.resets, err)
	}
}

// A loaded replica takes the Raft log's batches, passes the scrub, and is the source of the next copy.
func TestRandomStagedCopies(t *testing.T) {
	for seed := range uint64(240) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newTxnWorld(t, seed%2 == 0, seed)
			write := w.mix
			if seed%3 == 0 {
				write = func(n int) {
					for range n {
						w.plain("abcdef"[w.rng.IntN(6):])
					}
				}
			}

			peer := w.peer(2)
			for range 2 {
				write(1 + w.rng.IntN(40))
				checkpoint := w.checkpoint()
				write(w.rng.IntN(15))
				w.follow(peer)
				w.age(peer, checkpoint)

				w.stageUpTo(checkpoint, seed%5 == 0)
				w.connect()
				w.endAll()
				w.plain("z")
				w.follow(w.local)
				w.follow(peer)

				w.sameCommitted(peer)
				if why := w.scrub(); why != "" {
					t.Fatalf("the scrub finds %s", why)
				}
				peer = w.becomePeer()
			}
		})
	}
}

// age lets a peer clean and delete.
func (w *txnWorld) age(peer *partLog, checkpoint *fsm.Group) {
	if w.p.Compacted() {
		peer.cleanTransactions(w.copyWorld, w.rng.Int64N(peer.end+1), func(offset int64) bool {
			return offset < checkpoint.Partitions[copyTP].NextOffset && w.rng.IntN(4) == 0
		})
	}
	if w.rng.IntN(2) == 0 {
		_, _ = peer.DeleteRecords(w.t.Context(), "", 0, w.rng.Int64N(peer.end+1))
	}
}

// leap lets the log go on at a far offset, as if all before it was deleted.
func (w *copyWorld) leap(offset int64) {
	p := w.want()
	p.NextOffset, p.LogStart, p.Sequence = offset, offset, partlog.Adopted(offset).Sequence
	w.full.batches, w.full.start, w.full.end, w.full.pid = nil, offset, offset, 0
}

func TestStagedCopyAtAHighOffset(t *testing.T) {
	const high = 1_000_000_000_000
	for _, compacted := range []bool{false, true} {
		w := newCopyWorld(t, compacted)
		w.leap(high)
		if compacted {
			w.want().LogStart, w.full.start = 0, 0
		}
		w.many(10)
		peer := w.peer(2)
		peer.start = w.full.start

		f := &loadedLog{w: w}
		if err := f.stage(10); err != nil || f.filled > 0 || w.local.start != peer.start {
			t.Fatalf("compacted %v: the log starts at %d, with %d fillers: %v", compacted, w.local.start, f.filled, err)
		}
		w.same(peer)
	}
}

func TestStagedCopyBeginsAgain(t *testing.T) {
	for name, meanwhile := range map[string]func(w *copyWorld, peer *partLog){
		"retention has passed it": func(_ *copyWorld, peer *partLog) {
			_, _ = peer.DeleteRecords(t.Context(), "", 0, peer.batches[8].BaseOffset())
		},
		"its files are wrong": func(w *copyWorld, _ *partLog) {
			w.local.batches[0][100]++
			sealed(w.local.batches[0])
		},
	} {
		w := newCopyWorld(t, false)
		w.many(12)
		peer, f := w.peer(2), &loadedLog{w: w}
		if err := f.stage(2); !errors.Is(err, errInterrupted) {
			t.Fatal(err)
		}

		meanwhile(w, peer)
		if err := f.stage(-1); err != nil || f.resets != 1 || f.filled > 0 {
			t.Fatalf("%s: %d new beginnings, %d fillers: %v", name, f.resets, f.filled, err)
		}
		w.same(peer)
	}
}

// A cleaned batch may have lost a tombstone, like a gap.
func TestCleanedBatchesAreStagedWholeAndTheirKeysCompared(t *testing.T) {
	w := newTxnWorld(t, true, 1)
	w.plain("abc")
	w.plain("def")
	peer := w.peer(2)
	peer.compact(t, w.rng, func(offset int64) bool { return offset != 4 })

	if err := (&loadedLog{w: w.copyWorld}).stage(2); err != nil || w.p.gaps == 0 {
		t.Fatalf("%d gaps are noted: %v", w.p.gaps, err)
	}
	w.same(peer)
}

func TestTimeLeftOfStagedCopies(t *testing.T) {
	const high = 1_000_000_000_000
	dense := sample{offsets: 100, bytes: 1e6, cost: 2e6}
	for name, r := range map[string]*copyRun{
		"plain":     {shown: PartitionCopy{To: high + 1000}, logStart: high, read: dense},
		"compacted": {shown: PartitionCopy{At: 100, To: high}, size: 11e6, read: dense},
	} {
		r.files = new(stagedFiles)
		c, now := &Fetcher{runs: map[fsm.TP]*copyRun{copyTP: r}}, time.Now()
		for range 20 {
			now = now.Add(time.Second)
			c.costRate.Add(now, 1e6)
		}

		if left := c.timeLeft(now); left < 8*time.Second || left > 12*time.Second {
			t.Errorf("%s: 10 MB at 1 MB/s take %s", name, left)
		}
	}
}

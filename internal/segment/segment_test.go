package segment

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

var wide = Limits{Bytes: 1 << 30, RollMs: math.MaxInt64, IndexBytes: 1 << 20, IndexInterval: 100}

// batch has two records, and is 75 bytes long.
func batch(offset, producer int64, sequence int32, ms int64) kafkawire.Batch {
	r := kafkawire.Record{TimestampMs: ms, Payload: []byte{1, 1, 0}}
	b, _ := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{r, r}, producer, 0, sequence)
	return at(offset, b)
}

func at(offset int64, b kafkawire.Batch) kafkawire.Batch {
	Place(b, offset)
	return b
}

func transactional(b kafkawire.Batch) kafkawire.Batch {
	kafkawire.MarkTransactional(b)
	return b
}

func add(b *Builder, batch kafkawire.Batch) error {
	return b.Add(batch[:kafkawire.BatchHeaderLen], batch[kafkawire.BatchHeaderLen:])
}

func sample(t testing.TB) (*Builder, []byte) {
	log := slices.Concat(
		transactional(batch(0x100, 1, 0, 0x50)),
		transactional(batch(0x102, 2, math.MaxInt32, 0x70)),
		at(0x110, wiretest.Marker(1, 3, 9, false, 0x60)),
		batch(0x120, -1, -1, 0x80))

	b := NewBuilder(0x100, wide)
	if err := b.Recover(bytes.NewReader(log), int64(len(log))); err != nil || b.Size != int64(len(log)) {
		t.Fatalf("%+v, %v", b.Extent, err)
	}
	return b, log
}

func TestFiles(t *testing.T) {
	b, _ := sample(t)
	files := b.Files(0x200)
	clear(files[FileName(0x200, SnapshotSuffix)][snapshotCRCAt:snapshotCountAt])

	for name, want := range map[string]string{
		"00000000000000000256.index":     "00000010 00000096",
		"00000000000000000256.timeindex": "0000000000000070 00000003  0000000000000080 00000021",
		"00000000000000000256.txnindex":  "0000 0000000000000001 0000000000000100 0000000000000110 0000000000000102",
		"00000000000000000512.snapshot": "0001 00000000 00000002" +
			"0000000000000001 0003 ffffffff ffffffffffffffff 00000000 0000000000000060 00000009 ffffffffffffffff" +
			"0000000000000002 0000 00000000 0000000000000103 00000001 0000000000000070 ffffffff 0000000000000102",
	} {
		if got := hex.EncodeToString(files[name]); got != strings.ReplaceAll(want, " ", "") {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}

	b.limits.IndexBytes = 20
	if got := hex.EncodeToString(b.Files(b.End)[FileName(0x100, TimeIndexSuffix)]); got != "000000000000008000000021" {
		t.Errorf("with a lowered segment.index.bytes the time index is %s", got)
	}
}

func TestWhereSegmentsEnd(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Limits)
		step   int64
		want   int // segments for 100 batches, 10 ms apart
	}{
		"no limit":            {func(*Limits) {}, 2, 1},
		"2^31 offsets":        {func(*Limits) {}, math.MaxInt32 - 1, 50},
		"one more":            {func(*Limits) {}, math.MaxInt32, 100},
		"segment.bytes":       {func(l *Limits) { l.Bytes = 750 }, 2, 10},
		"segment.index.bytes": {func(l *Limits) { l.IndexBytes = 36 }, 2, 20},
		"segment.ms":          {func(l *Limits) { l.RollMs = 240 }, 2, 4},
		"tiny segments":       {func(l *Limits) { l.RollMs = 1 }, 2, maxSmallSegments + 1},
		"compacted":           {func(l *Limits) { l.RollMs, l.OnlyCompacted = 1, true }, 2, 1},
	} {
		limits := wide
		c.change(&limits)
		b, got := NewBuilder(0, limits), 1
		for i := range int64(100) {
			next := batch(i*c.step, -1, -1, 10*i)
			if !b.Fits(next) {
				b, got = b.Next(next.BaseOffset()), got+1
			}
			if err := add(b, next); err != nil {
				t.Fatal(name, err)
			}
		}
		if got != c.want {
			t.Errorf("%s: %d segments, want %d", name, got, c.want)
		}
	}
}

func TestWhatKafkaCouldNotRecoverIsRefused(t *testing.T) {
	damaged := batch(0x200, 5, 0, 1)
	damaged[70]++
	for name, bad := range map[string]kafkawire.Batch{
		"checksum":                damaged,
		"length":                  batch(0x200, 5, 0, 1)[:70],
		"overlap":                 batch(0x121, 5, 0, 1),
		"too far":                 batch(1<<40, 5, 0, 1),
		"outside its transaction": batch(0x200, 2, 1, 1),
	} {
		b, _ := sample(t)
		before := b.Checkpoint()
		if err := add(b, bad); !errors.Is(err, ErrInvalid) || !bytes.Equal(before, b.Checkpoint()) {
			t.Errorf("%s: %v, or the builder has changed", name, err)
		}
	}
}

// FuzzRecover expects the same files from one pass as from resuming at an intermediate checkpoint.
func FuzzRecover(f *testing.F) {
	_, log := sample(f)
	for _, cut := range []uint16{0, 80, 160, 240} {
		f.Add(log, cut)
	}
	f.Fuzz(func(t *testing.T, log []byte, cut uint16) {
		file, whole, part := bytes.NewReader(log), NewBuilder(0x100, wide), NewBuilder(0x100, wide)
		if err := errors.Join(whole.Recover(file, file.Size()), part.Recover(file, min(int64(cut), file.Size()))); err != nil {
			t.Fatal(err)
		}

		resumed, err := Resume(part.Checkpoint(), wide)
		if err == nil {
			err = resumed.Recover(file, file.Size())
		}
		if err != nil || resumed.Extent != whole.Extent || !maps.EqualFunc(resumed.Files(0), whole.Files(0), bytes.Equal) {
			t.Fatalf("the files differ, or %v", err)
		}
	})
}

func FuzzResume(f *testing.F) {
	b, _ := sample(f)
	checkpoint := b.Checkpoint()
	f.Add(checkpoint[:len(checkpoint)-crc32.Size])
	f.Fuzz(func(t *testing.T, raw []byte) {
		b, err := Resume(binary.BigEndian.AppendUint32(slices.Clone(raw), crc32.Checksum(raw, castagnoli)), wide)
		if err != nil {
			return
		}

		b.Files(b.Position(b.End))
		if _, err := Resume(b.Checkpoint(), wide); err != nil {
			t.Fatal(err)
		}
	})
}

func FuzzTopicID(f *testing.F) {
	f.Add("version: 0\ntopic_id: MkU3OEVBNTcwNTJENDM2Qk")
	f.Fuzz(func(t *testing.T, text string) {
		id := parseTopicID(text)
		if again := parseTopicID("topic_id: " + base64.RawURLEncoding.EncodeToString(id[:])); again != id {
			t.Fatalf("%x, then %x", id, again)
		}
	})
}

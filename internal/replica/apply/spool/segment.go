package spool

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/kafkawire"
)

// A segment is a sequence of frames: a length and a CRC-32C of four bytes each, and a payload. The first payload is the
// partition's state before the segment, against which the copy of older records is verified. Each other is an itemHead and a
// batch.
const (
	nameFormat     = "%d-%d-%d-%x.v1" // topic id, partition, first offset, the log's hash there
	frameHeadBytes = 8
	beyondEveryLog = math.MaxInt64
)

var (
	errDamaged = errors.New("the file is damaged")
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// point is an offset, with the hash of the committed log below it.
type point struct {
	offset int64
	hash   uint64
}

// endOf returns the end of a partition's log. p is nil for an empty one.
func endOf(p *fsm.Partition) point {
	if p == nil {
		return point{}
	}
	return point{p.NextOffset, p.Hash}
}

func before(it *backlog.Item) point { return point{it.Base, it.HashBefore} }

func after(it *backlog.Item) point {
	return point{it.End(), partlog.Position{Hash: it.HashBefore}.Advance(it.Item).Hash}
}

// segment is one file. Bytes after size are left from an unfinished write.
type segment struct {
	dir      string
	tp       fsm.TP
	from, to point
	size     int64
}

func (seg segment) path() string {
	return filepath.Join(seg.dir, fmt.Sprintf(nameFormat, seg.tp.Topic, seg.tp.Partition, seg.from.offset, seg.from.hash))
}

// onDisk reports whether the file still has its size. Batches appended to one that was deleted or cut could not be read.
func (seg segment) onDisk() bool {
	info, err := os.Stat(seg.path())
	return err == nil && info.Size() >= seg.size
}

func parseName(dir, name string) (seg segment, ours bool) {
	seg.dir = dir
	_, err := fmt.Sscanf(name, nameFormat, &seg.tp.Topic, &seg.tp.Partition, &seg.from.offset, &seg.from.hash)
	return seg, err == nil && filepath.Base(seg.path()) == name
}

// upTo returns the segment without the batches from an offset on, and without a damaged end.
func (seg segment) upTo(offset int64) (segment, error) {
	sc := scanner{seg: seg}
	defer sc.close()

	_, err := sc.begin()
	seg.to = seg.from
	seg.size = 0
	for err == nil {
		seg.to = sc.at
		seg.size = sc.read
		if sc.at.offset >= offset {
			return seg, nil
		}
		_, err = sc.next()
	}

	if errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist) {
		return seg, nil
	}
	return seg, err
}

// itemHead holds the fields of an item other than its batch.
type itemHead struct {
	Index, HashBefore                  uint64
	Base, Producer, Stable             int64
	Count, Length, Sequence, SeqBefore int32
	CRC                                uint32
	Epoch                              int16
	Kind, Outcome                      byte
}

func appendFrame(b, head, body []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(head)+len(body)))
	b = binary.BigEndian.AppendUint32(b, crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, body))
	return append(append(b, head...), body...)
}

func appendItem(b []byte, it *backlog.Item) ([]byte, error) {
	head, err := binary.Append(nil, binary.BigEndian, &itemHead{Index: it.Index, HashBefore: it.HashBefore,
		Base: it.Base, Producer: it.Producer, Stable: it.Stable.Offset, Count: it.Count, Length: int32(it.Length),
		Sequence: it.Sequence, SeqBefore: it.SeqBefore, CRC: it.CRC, Epoch: it.Epoch, Kind: byte(it.Kind), Outcome: byte(it.Outcome)})
	return appendFrame(b, head, it.Batch), err
}

func decodeItem(payload []byte) (backlog.Item, error) {
	var h itemHead
	n, err := binary.Decode(payload, binary.BigEndian, &h)
	if err != nil || len(payload)-n < kafkawire.BatchHeaderLen || partlog.Kind(h.Kind) >= partlog.Kinds || h.Count <= 0 {
		return backlog.Item{}, errDamaged
	}

	header := partlog.Header{Base: h.Base, Count: h.Count, CRC: h.CRC, Sequence: h.Sequence, Epoch: h.Epoch,
		Outcome: partlog.Outcome(h.Outcome), Producer: h.Producer}
	it := partlog.Item{Kind: partlog.Kind(h.Kind), Header: header, Length: int(h.Length), Batch: payload[n:]}
	return backlog.Item{Item: it, Index: h.Index, MaxMs: it.Batch.MaxTimestamp(), HashBefore: h.HashBefore,
		Stable: backlog.KnownStable(h.Stable), SeqBefore: h.SeqBefore}, nil
}

// encodeState encodes a partition as a Raft group with only that partition. p is nil for an empty log.
func encodeState(p *fsm.Partition, of *fsm.Group) []byte {
	g := fsm.NewGroup(fsm.CatalogGroup + 1)
	g.ClockMs = of.ClockMs
	g.ProtectsProducers = of.ProtectsProducers
	if p != nil {
		g.Partitions[p.TP] = p
		g.Topics[p.TP.Topic] = &fsm.Open{Topic: p.TP.Topic}
	}
	return g.Encode()
}

// scanner reads a segment from its beginning.
type scanner struct {
	seg  segment
	file *os.File
	in   *bufio.Reader
	read int64 // bytes
	at   point
}

// begin opens the file, and returns its encoded state.
func (sc *scanner) begin() (state []byte, err error) {
	sc.file, err = os.Open(sc.seg.path())
	if err != nil {
		return nil, err
	}

	sc.in = bufio.NewReader(sc.file)
	sc.at = sc.seg.from
	return sc.frame()
}

func (sc *scanner) close() {
	if sc.file != nil {
		_ = sc.file.Close() // it was only read
		sc.file = nil
	}
}

func (sc *scanner) next() (backlog.Item, error) {
	payload, err := sc.frame()
	if err != nil {
		return backlog.Item{}, err
	}

	it, err := decodeItem(payload)
	if err != nil || before(&it) != sc.at {
		return it, errDamaged
	}
	sc.at = after(&it)
	return it, nil
}

func (sc *scanner) frame() ([]byte, error) {
	head, err := sc.take(frameHeadBytes)
	if err != nil {
		return nil, err
	}

	payload, err := sc.take(int64(binary.BigEndian.Uint32(head)))
	if err == nil && crc32.Checksum(payload, castagnoli) != binary.BigEndian.Uint32(head[4:]) {
		err = errDamaged
	}
	return payload, err
}

func (sc *scanner) take(n int64) ([]byte, error) {
	if n == 0 || n > sc.seg.size-sc.read {
		return nil, errDamaged
	}

	b := make([]byte, n)
	sc.read += n
	_, err := io.ReadFull(sc.in, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errDamaged
	}
	return b, err
}

package repair

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"lockstep/fsm/codec"
	"lockstep/internal/sys/progress"
)

// A keyFile is a sequence of runs. A record in a run takes about 10 bytes, and at most maxEncodedRecord:
//
//	uvarint  the upper half of the key's hash minus that of the record before, followed by the three flags
//	uint32   the lower half of the hash
//	uvarint  the offset minus the run's lowest
//
// The file has no name while it has contents, so the kernel frees it when it is closed or the process ends.
const (
	keyFileName      = "keys.tmp"
	maxEncodedRecord = 18

	flagLocal     = 1
	flagRemote    = 2
	flagTombstone = 4
	flagBits      = 3

	// runBufferBytes is shared by the readers of all runs.
	runBufferBytes = 4 << 20
)

var (
	// errKeyFile marks the failures of the local disk.
	errKeyFile       = errors.New("the comparison of keys needs a temporary file in data_dir")
	errNoRoomForKeys = fmt.Errorf("%w, whose disk has too little room", errKeyFile)
)

// creatingKeyFile lets all files use one name, so that crashes leave one empty file at most.
var creatingKeyFile sync.Mutex

// TempDir is a directory for temporary files.
type TempDir struct {
	Path string
	// Spare returns the free bytes of its disk above the reserve. nil: there is always room. Any goroutine may call it.
	Spare func() int64
}

// keyFile holds the sorted runs of a keyIndex. The file is created when the first run is written.
type keyFile struct {
	dir TempDir

	file *os.File
	size int64
	runs []storedRun
	// wanted is the size that the file had, or would have had, at the last check of the room.
	wanted int64
}

type storedRun struct {
	at, size  int64
	records   int
	base, top int64 // the lowest and the highest offset
	sum       uint32
}

// checkRoom returns an error unless the file may grow by more bytes. The file may take at most half of the space above the
// reserve, so that a comparison fails long before producers are rejected.
func (f *keyFile) checkRoom(more int64) error {
	f.wanted = f.size + more
	if f.dir.Spare == nil {
		return nil
	}

	if room := f.dir.Spare() + f.size; room < 2*f.wanted {
		return fmt.Errorf("%w (%s above disk.reserve, of at least %s): add space, or delete a topic",
			errNoRoomForKeys, progress.Bytes(max(room, 0)), progress.Bytes(2*f.wanted))
	}
	return nil
}

// appendRun writes records that are sorted by key.
func (f *keyFile) appendRun(records []keyed) error {
	byOffset := func(a, b keyed) int { return cmp.Compare(a.offset, b.offset) }
	base := slices.MinFunc(records, byOffset).offset
	top := slices.MaxFunc(records, byOffset).offset
	data := encodeRun(records, base)
	if err := f.checkRoom(int64(len(data))); err != nil {
		return err
	}

	err := f.create()
	if err == nil {
		_, err = f.file.Write(data)
	}
	if err != nil {
		return fmt.Errorf("%w, and cannot write it (check that disk): %w", errKeyFile, err)
	}

	f.runs = append(f.runs, storedRun{at: f.size, size: int64(len(data)), records: len(records), base: base, top: top,
		sum: crc32.ChecksumIEEE(data)})
	f.size += int64(len(data))
	return nil
}

func (f *keyFile) create() (err error) {
	if f.file != nil {
		return nil
	}

	creatingKeyFile.Lock()
	defer creatingKeyFile.Unlock()
	path := filepath.Join(f.dir.Path, keyFileName)
	if f.file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return err
	}
	return os.Remove(path)
}

func (f *keyFile) close() {
	if f.file != nil {
		_ = f.file.Close() // its contents are no longer needed
	}
	f.file = nil
	f.size = 0
	f.runs = nil
}

func (f *keyFile) readers() (readers []runReader) {
	for _, run := range f.runs {
		buffer := min(run.size, runBufferBytes/int64(len(f.runs)))
		readers = append(readers, newStoredRunReader(f.file, run, int(buffer)))
	}
	return readers
}

func encodeRun(records []keyed, base int64) []byte {
	const usualBytes = 10

	data := make([]byte, 0, usualBytes*len(records))
	var upper uint64
	for _, r := range records {
		flags := flagLocal*codec.Flag(r.in[local]) | flagRemote*codec.Flag(r.in[remote]) | flagTombstone*codec.Flag(r.tombstone)
		data = binary.AppendUvarint(data, (r.key>>32-upper)<<flagBits|uint64(flags))
		data = binary.BigEndian.AppendUint32(data, uint32(r.key))
		data = binary.AppendUvarint(data, uint64(r.offset-base))
		upper = r.key >> 32
	}
	return data
}

var errRunDamaged = errors.New("it is not what was written")

// storedRunReader is the runReader of a run in a file. It returns io.EOF only if the run's checksum is right.
type storedRunReader struct {
	run   storedRun // records counts down
	bytes *bufio.Reader
	sum   hash.Hash32
	upper uint64 // of the last key
}

func newStoredRunReader(file io.ReaderAt, run storedRun, buffer int) *storedRunReader {
	sum := crc32.NewIEEE()
	summed := io.TeeReader(io.NewSectionReader(file, run.at, run.size), sum)
	return &storedRunReader{run: run, bytes: bufio.NewReaderSize(summed, max(buffer, maxEncodedRecord)), sum: sum}
}

func (s *storedRunReader) next() (keyed, error) {
	data, err := s.bytes.Peek(maxEncodedRecord)
	if err == nil || errors.Is(err, io.EOF) {
		if s.run.records == 0 && len(data) == 0 && s.sum.Sum32() == s.run.sum {
			return keyed{}, io.EOF
		}
		if r, size := s.decode(data); size > 0 && s.run.records > 0 {
			s.run.records--
			_, err = s.bytes.Discard(size)
			return r, err
		}
		err = errRunDamaged
	}
	return keyed{}, fmt.Errorf("%w, and cannot read it (check that disk): %w", errKeyFile, err)
}

// decode returns the first record of data, and its size. The size is 0 if data does not begin with a valid record.
func (s *storedRunReader) decode(data []byte) (r keyed, size int) {
	head, n := binary.Uvarint(data)
	if n <= 0 || len(data) < n+4 {
		return keyed{}, 0
	}
	delta, m := binary.Uvarint(data[n+4:])
	if m <= 0 || delta > uint64(s.run.top-s.run.base) { // a comparison would wait for an offset beyond the log
		return keyed{}, 0
	}

	s.upper += head >> flagBits
	return keyed{offset: s.run.base + int64(delta), key: s.upper<<32 | uint64(binary.BigEndian.Uint32(data[n:])),
		tombstone: head&flagTombstone != 0, in: [2]bool{head&flagLocal != 0, head&flagRemote != 0}}, n + 4 + m
}

// Package boltfile opens bbolt files, and checks them before they are trusted.
//
// bbolt has no checksum for data. So every transaction of a File also writes the sum of the
// checksums of all keys and values, and its own id. Older builds read such a file, and write it
// without the sum. The id then shows that the sum is out of date, and Open takes a new one.
package boltfile

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"
	"go.etcd.io/bbolt"

	"lockstep/internal/sys/coalesce"
	"lockstep/internal/sys/durable"
)

// ErrDamaged is wrapped by all errors about a file that is not what was written.
var ErrDamaged = errors.New("the file is damaged")

// lockWait is how long another process may take to close the file.
const lockWait = time.Second

// The checksum's bucket sorts first, so a truncated page cannot lose it and keep other buckets. The value is txid 8 | sum 8 |
// CRC-64 of both 8, big-endian.
var (
	sumBucket = []byte("!checksum")
	sumKey    = []byte("sum")
)

var table = crc64.MakeTable(crc64.ECMA)

// File is a bbolt file with a checksum. Any goroutine may call its methods.
type File struct {
	db     *bbolt.DB
	writes coalesce.Queue[func(*Tx) error, struct{}] // of Batch
	// Migrated says that an older build wrote the file last. Only its structure could be checked.
	Migrated bool
}

// Open checks and opens a file. It creates one that does not exist, with some buckets.
func Open(path string, buckets ...string) (*File, error) {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		if err := create(path, buckets); err != nil {
			return nil, fmt.Errorf("create %s: %w", path, err)
		}
	}
	var sum uint64
	var stored []byte
	txid, err := check(path, func(bucket, key, value []byte) {
		if bytes.Equal(bucket, sumBucket) && bytes.Equal(key, sumKey) {
			stored = value
		} else {
			sum += checksum(bucket, key, value)
		}
	})
	if err != nil {
		return nil, err
	}
	f := &File{Migrated: stored == nil || intact(stored) && binary.BigEndian.Uint64(stored) < txid}
	if !f.Migrated && !bytes.Equal(stored, encodeSum(txid, sum)) {
		return nil, fmt.Errorf("%s: its checksum is wrong: %w", path, ErrDamaged)
	}
	if f.db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockWait}); err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	f.writes.Send = f.updateAll
	f.writes.Split = func(error) bool { return true }
	if f.Migrated {
		if err := f.db.Update(func(tx *bbolt.Tx) error { return begin(tx, sum, buckets) }); err != nil {
			return nil, errors.Join(fmt.Errorf("add a checksum to %s: %w", path, err), f.Close())
		}
	}
	return f, nil
}

// create creates the file atomically, so an empty file always means damage, never a crash.
func create(path string, buckets []string) error {
	tmp := path + ".tmp"
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	db, err := bbolt.Open(tmp, 0o600, &bbolt.Options{Timeout: lockWait})
	if err != nil {
		return err
	}
	if err := errors.Join(db.Update(func(tx *bbolt.Tx) error { return begin(tx, 0, buckets) }), db.Close()); err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	return durable.Sync(filepath.Dir(path))
}

// begin writes the first sum.
func begin(tx *bbolt.Tx, sum uint64, buckets []string) error {
	for _, name := range append([]string{string(sumBucket)}, buckets...) {
		if _, err := tx.CreateBucketIfNotExists([]byte(name)); err != nil {
			return err
		}
	}
	return tx.Bucket(sumBucket).Put(sumKey, encodeSum(uint64(tx.ID()), sum))
}

// CheckPages checks the structure of a file whose values have checksums of their own.
func CheckPages(path string) error {
	_, err := check(path, func(_, _, _ []byte) {})
	return err
}

// check walks a file that no other process writes.
func check(path string, visit func(bucket, key, value []byte)) (txid uint64, err error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()

	ctx, cancel := context.WithTimeout(context.Background(), lockWait)
	defer cancel()
	lock := flock.New(path, flock.SetFlag(os.O_RDONLY))
	defer lock.Close()
	_, err = lock.TryRLockContext(ctx, lockWait/20)
	if errors.Is(err, context.DeadlineExceeded) {
		return 0, fmt.Errorf("another process has %s open (does another lockstep use this data_dir?): stop it, then start the node again", path)
	}

	var info os.FileInfo
	if err == nil {
		info, err = file.Stat()
	}
	if err == nil {
		txid, err = walk(file, info.Size(), visit)
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", path, err)
	}
	return txid, nil
}

func checksum(bucket, key, value []byte) (sum uint64) {
	for _, part := range [][]byte{bucket, key, value} {
		sum = crc64.Update(crc64.Update(sum, table, binary.BigEndian.AppendUint32(nil, uint32(len(part)))), table, part)
	}
	return sum
}

func encodeSum(txid, sum uint64) []byte {
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, txid), sum)
	return binary.BigEndian.AppendUint64(b, crc64.Checksum(b, table))
}

func intact(stored []byte) bool {
	return len(stored) == 24 && crc64.Checksum(stored[:16], table) == binary.BigEndian.Uint64(stored[16:])
}

// Close closes the file. Later writes fail.
func (f *File) Close() error { return f.db.Close() }

// Path returns the name of the file.
func (f *File) Path() string { return f.db.Path() }

// Get returns a copy of a key's value, nil if it has none.
func (f *File) Get(bucket string, key []byte) (value []byte, err error) {
	err = f.db.View(func(tx *bbolt.Tx) error {
		if b := tx.Bucket([]byte(bucket)); b != nil {
			value = bytes.Clone(b.Get(key))
		}
		return nil
	})
	return value, err
}

// Each calls visit for the keys of a bucket, in their order. visit must not keep its arguments.
func (f *File) Each(bucket string, visit func(key, value []byte) error) error {
	return f.db.View(func(tx *bbolt.Tx) error {
		if b := tx.Bucket([]byte(bucket)); b != nil {
			return b.ForEach(visit)
		}
		return nil
	})
}

// Update makes the changes of write durable, all or none.
func (f *File) Update(write func(*Tx) error) error { return f.db.Update(summed(write)) }

// Batch is Update for many goroutines. Those that arrive during one transaction share the next. It may call write more than once.
//
// bbolt's own Batch would make each write wait 10 ms for others.
func (f *File) Batch(write func(*Tx) error) error {
	_, err := f.writes.Do(context.Background(), write, coalesce.Traits{})
	return err
}

func (f *File) updateAll(_ context.Context, writes []func(*Tx) error) (struct{}, error) {
	return struct{}{}, f.Update(func(tx *Tx) error {
		for _, write := range writes {
			if err := write(tx); err != nil {
				return err
			}
		}
		return nil
	})
}

func summed(write func(*Tx) error) func(*bbolt.Tx) error {
	return func(tx *bbolt.Tx) error {
		sums := tx.Bucket(sumBucket)
		t := &Tx{tx: tx, sum: binary.BigEndian.Uint64(sums.Get(sumKey)[8:])}
		if err := write(t); err != nil {
			return err
		}
		return sums.Put(sumKey, encodeSum(uint64(tx.ID()), t.sum))
	}
}

// Tx is a transaction that writes.
type Tx struct {
	tx  *bbolt.Tx
	sum uint64
}

// Put sets a key's value. It creates the bucket if needed.
func (t *Tx) Put(bucket string, key, value []byte) error {
	b, err := t.tx.CreateBucketIfNotExists([]byte(bucket))
	if err != nil {
		return err
	}
	t.subtract(b, bucket, key)
	t.sum += checksum([]byte(bucket), key, value)
	return b.Put(key, value)
}

// Delete removes a key, if it exists.
func (t *Tx) Delete(bucket string, key []byte) error {
	b := t.tx.Bucket([]byte(bucket))
	if b == nil {
		return nil
	}
	t.subtract(b, bucket, key)
	return b.Delete(key)
}

// subtract takes a key's value out of the sum. Get would not tell an empty value from none.
func (t *Tx) subtract(b *bbolt.Bucket, bucket string, key []byte) {
	if k, old := b.Cursor().Seek(key); bytes.Equal(k, key) {
		t.sum -= checksum([]byte(bucket), key, old)
	}
}

// Package store persists what a node knows about its broker's replicas, in the bbolt file bindings.db. This state is local to the
// node, and is not replicated.
//
// The file records which broker topic belongs to which catalog topic, the revision of its configs, and the earlier topics that it
// replaced. For each partition it records quarantines, refused batches, truncations, attempts to write a transaction marker,
// where the non-transactional part of a copy ends, and the results of comparisons with other replicas.
//
// Every write is synced before it returns. Open refuses a damaged file, because a node that forgot a quarantine would serve a
// wrong replica.
package store

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/boltfile"
)

// FileName is the name of the file in data_dir.
const FileName = "bindings.db"

const adviceLost = "without it this node could serve a replica that it knew to be wrong: restore data_dir as it was. Otherwise " + advice.Replace

// CheckExists returns an error if the file is missing. Call it on a node that has run before: Open would create the file.
func CheckExists(path string) error {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s is missing; %s", path, adviceLost)
	}
	return nil
}

// File is the open bindings.db.
type File struct{ db *boltfile.File }

// Open opens or creates the file. Only one process may have it open.
func Open(path string) (*File, error) {
	db, err := boltfile.Open(path)
	if errors.Is(err, boltfile.ErrDamaged) {
		return nil, fmt.Errorf("%w; %s", err, adviceLost)
	}
	if err != nil {
		return nil, err
	}
	return &File{db: db}, nil
}

// Close closes the file. Later writes fail.
func (f *File) Close() error { return f.db.Close() }

// Form is the encoding of keys or values.
type Form[T any] struct {
	encode func(T) ([]byte, error)
	decode func([]byte, *T) error
}

// JSON writes a value as JSON.
func JSON[T any]() Form[T] {
	return Form[T]{
		encode: func(v T) ([]byte, error) { return json.Marshal(v) },
		decode: func(raw []byte, v *T) error { return json.Unmarshal(raw, v) },
	}
}

// Binary writes the numbers of a value one after the other, big-endian.
func Binary[T uint64 | fsm.TP | struct{}]() Form[T] {
	return Form[T]{
		encode: func(v T) ([]byte, error) { return binary.Append(nil, binary.BigEndian, v) },
		decode: func(raw []byte, v *T) error {
			if want := binary.Size(v); len(raw) != want {
				return fmt.Errorf("%d bytes in place of %d", len(raw), want)
			}
			_, err := binary.Decode(raw, binary.BigEndian, v)
			return err
		},
	}
}

// Key is a topic's id or a partition.
type Key interface{ uint64 | fsm.TP }

// Table has a value for some topics or partitions. A value from Put becomes visible only once it is on disk, and a read never
// waits for the disk. Values are never modified. Any goroutine may call its methods.
type Table[K Key, V any] struct {
	db     *boltfile.File
	bucket string
	form   Form[V]

	writing sync.Mutex // orders the writes

	mu sync.Mutex // guards what follows
	by map[K]V
}

// OpenTable reads a table.
func OpenTable[K Key, V any](f *File, name string, form Form[V]) (*Table[K, V], error) {
	t := &Table[K, V]{db: f.db, bucket: name, form: form, by: make(map[K]V)}
	err := f.db.Each(name, func(rawKey, raw []byte) error {
		var k K
		var v V
		if err := Binary[K]().decode(rawKey, &k); err != nil {
			return fmt.Errorf("a key: %w", err)
		}
		if err := form.decode(raw, &v); err != nil {
			return fmt.Errorf("the value of %v: %w", k, err)
		}
		t.by[k] = v
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the table %q of %s: %w", name, f.db.Path(), err)
	}
	return t, nil
}

// Get returns a key's value, zero if it has none.
func (t *Table[K, V]) Get(k K) (v V, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	v, ok = t.by[k]
	return v, ok
}

// Has reports whether a key has a value.
func (t *Table[K, V]) Has(k K) bool {
	_, ok := t.Get(k)
	return ok
}

// All yields every key with its value. The loop must not use the table.
func (t *Table[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		t.mu.Lock()
		defer t.mu.Unlock()
		for k, v := range t.by {
			if !yield(k, v) {
				return
			}
		}
	}
}

// Put stores a key's value.
func (t *Table[K, V]) Put(k K, v V) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	return t.put(t.db.Update, k, v)
}

// PutTogether is Put for many goroutines at once, each with its own key. Their writes are batched into one transaction.
func (t *Table[K, V]) PutTogether(k K, v V) error { return t.put(t.db.Batch, k, v) }

func (t *Table[K, V]) put(write func(func(*boltfile.Tx) error) error, k K, v V) error {
	raw, err := t.form.encode(v)
	if err == nil {
		err = write(func(tx *boltfile.Tx) error { return tx.Put(t.bucket, encodeKey(k), raw) })
	}
	if err != nil {
		return fmt.Errorf("write %v to the table %q of %s: %w", k, t.bucket, t.db.Path(), err)
	}
	t.show(k, v)
	return nil
}

// Delete removes keys, in one write. If none has a value, it writes nothing.
func (t *Table[K, V]) Delete(keys ...K) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	keys = slices.DeleteFunc(slices.Clone(keys), func(k K) bool { return !t.Has(k) })
	if len(keys) == 0 {
		return nil
	}
	if err := t.db.Update(func(tx *boltfile.Tx) error { return t.deleteIn(tx, keys...) }); err != nil {
		return fmt.Errorf("delete from the table %q: %w", t.bucket, err)
	}
	t.hide(keys...)
	return nil
}

func (t *Table[K, V]) deleteIn(tx *boltfile.Tx, keys ...K) error {
	for _, k := range keys {
		if err := tx.Delete(t.bucket, encodeKey(k)); err != nil {
			return err
		}
	}
	return nil
}

// show sets a value in memory only.
func (t *Table[K, V]) show(k K, v V) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.by[k] = v
}

// hide removes keys in memory only.
func (t *Table[K, V]) hide(keys ...K) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range keys {
		delete(t.by, k)
	}
}

func encodeKey[K Key](k K) []byte {
	raw, _ := Binary[K]().encode(k) // only a type without a fixed size fails
	return raw
}

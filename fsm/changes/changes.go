// Package changes tells the readers of a state machine which keys have changed since they last looked, so that they need not scan
// the whole state. A journal is in memory only, and no result of a command may depend on it.
package changes

import (
	"container/list"
	"slices"
)

// Limit is the number of distinct keys that a Journal remembers. A reader that has missed more must read the whole state.
const Limit = 4096

// Journal remembers the keys that have changed most recently. A key that changes often takes one entry, so it cannot push the
// others out.
//
// Note and Reset need the state machine's write lock. The other methods modify nothing, so a read lock is enough. A nil Journal
// remembers nothing, and always sends its readers to the whole state.
type Journal[K comparable] struct {
	id        *identity
	last      uint64 // the number of the newest change
	forgotten uint64 // the number of the newest change that has been evicted

	entries list.List // of *entry[K], the newest last
	byKey   map[K]*list.Element
}

// identity is compared by its address, so it must not be empty. A Cursor points to it and not to the journal, which would keep
// a replaced journal in memory.
type identity struct{ _ byte }

type entry[K comparable] struct {
	key    K
	number uint64 // of the key's newest change
}

// Cursor is a reader's position in a Journal. The zero value has seen nothing.
type Cursor struct {
	journal *identity
	seen    uint64
}

// New returns an empty journal, in which no existing cursor is valid.
func New[K comparable]() *Journal[K] {
	j := new(Journal[K])
	j.Reset()
	return j
}

// Reset sends every reader to the whole state. It is for changes that touch most keys.
func (j *Journal[K]) Reset() {
	if j != nil {
		*j = Journal[K]{id: new(identity), byKey: make(map[K]*list.Element)}
	}
}

// Note records that a key was added, changed or removed.
func (j *Journal[K]) Note(key K) {
	if j == nil {
		return
	}
	j.last++
	if known := j.byKey[key]; known != nil {
		known.Value.(*entry[K]).number = j.last
		j.entries.MoveToBack(known)
		return
	}

	j.byKey[key] = j.entries.PushBack(&entry[K]{key, j.last})
	if j.entries.Len() > Limit {
		oldest := j.entries.Remove(j.entries.Front()).(*entry[K])
		delete(j.byKey, oldest.key)
		j.forgotten = oldest.number
	}
}

// Since returns the keys that have changed since a cursor, and advances the cursor. Each key appears once, in the order of the
// keys' last changes. If nothing has changed, it takes constant time and allocates nothing.
//
// If the cursor is new, too old or from another journal, complete is false and there are no keys. The reader must then read the
// whole state, and drop what it knows about keys that the state no longer has.
func (j *Journal[K]) Since(seen *Cursor) (keys []K, complete bool) {
	if j == nil {
		*seen = Cursor{}
		return nil, false
	}
	from := *seen
	*seen = Cursor{j.id, j.last}
	if from.journal != j.id || from.seen < j.forgotten {
		return nil, false
	}

	for at := j.entries.Back(); at != nil; at = at.Prev() {
		e := at.Value.(*entry[K])
		if e.number <= from.seen {
			break
		}
		keys = append(keys, e.key)
	}
	slices.Reverse(keys)
	return keys, true
}

// IsCurrent reports whether a cursor has seen every change.
func (j *Journal[K]) IsCurrent(seen Cursor) bool {
	return j != nil && seen == Cursor{j.id, j.last}
}

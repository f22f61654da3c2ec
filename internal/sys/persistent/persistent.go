// Package persistent has a map that is cheap to copy. A change costs the same at any size, and leaves earlier copies as they were.
package persistent

import (
	"hash/maphash"
	"iter"

	"github.com/benbjohnson/immutable"
)

// Map is a value: assigning it makes an independent copy. The zero value is empty. Any number of goroutines may read a copy that
// nobody changes.
type Map[K comparable, V any] struct{ entries *immutable.Map[K, V] }

// Get returns the zero value for a key that the map lacks.
func (m Map[K, V]) Get(key K) (value V) {
	if m.entries != nil {
		value, _ = m.entries.Get(key)
	}
	return value
}

// Len returns the number of keys.
func (m Map[K, V]) Len() int {
	if m.entries == nil {
		return 0
	}
	return m.entries.Len()
}

// All yields the entries in no particular order.
func (m Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		if m.entries == nil {
			return
		}
		for entries := m.entries.Iterator(); !entries.Done(); {
			key, value, _ := entries.Next()
			if !yield(key, value) {
				return
			}
		}
	}
}

// Set changes only this copy.
func (m *Map[K, V]) Set(key K, value V) {
	if m.entries == nil {
		m.entries = immutable.NewMap[K, V](hasher[K]{})
	}
	m.entries = m.entries.Set(key, value)
}

// Delete changes only this copy.
func (m *Map[K, V]) Delete(key K) {
	if m.entries != nil {
		m.entries = m.entries.Delete(key)
	}
}

// seed is random, because clients choose some keys, and could otherwise choose keys that collide.
var seed = maphash.MakeSeed()

type hasher[K comparable] struct{}

func (hasher[K]) Hash(key K) uint32 { return uint32(maphash.Comparable(seed, key)) }
func (hasher[K]) Equal(a, b K) bool { return a == b }

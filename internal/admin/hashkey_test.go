package admin

import (
	"fmt"
	"testing"

	"lockstep/fsm"
)

// The same content has unrelated hashes under another key and in another place.
func TestKeyedHashesDependOnKeyAndPlace(t *testing.T) {
	seen := make(map[string]bool)
	for _, key := range []hashKey{"one", "two"} {
		for _, tp := range []fsm.TP{{Topic: 1}, {Topic: 2}, {Topic: 1, Partition: 1}} {
			h := key.of(tp)
			for _, v := range []any{h.chain(7), h.chain(8), h.batch(0, 7), h.batch(1, 7), h.batch(0, 8),
				h.record(0, 7, []byte("a")), h.record(1, 7, []byte("a")), h.record(0, 8, []byte("a")), h.record(0, 7, []byte("b"))} {
				if seen[fmt.Sprint(v)] {
					t.Errorf("%v comes twice, under key %s in %v", v, key, tp)
				}
				seen[fmt.Sprint(v)] = true
			}
			if h.chain(7) != key.of(tp).chain(7) {
				t.Error("a hash depends on the ones before")
			}
		}
	}
}

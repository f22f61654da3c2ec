// Package storetest has what every store of the backup must do.
package storetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
)

// Store is store.Store.
type Store interface {
	Put(ctx context.Context, name string, data []byte) error
	Get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	List(ctx context.Context, folder string, visit func(name string, size int64)) error
	Delete(ctx context.Context, name string) error
}

// Run needs an empty store, and leaves one. more objects are put beside the usual few.
func Run(t *testing.T, s Store, notFound error, more ...int) {
	t.Helper()
	ctx := t.Context()
	list := func(folder string) map[string]int64 {
		found := map[string]int64{}
		if err := s.List(ctx, folder, func(name string, size int64) { found[name] = size }); err != nil {
			t.Fatal(err)
		}
		return found
	}
	want := map[string]int64{"a/g/1": 10, "a/h/1": 10, "ab/g/1": 10}
	for _, n := range more {
		for i := range n {
			want[fmt.Sprint("many/g/", i)] = 10
		}
	}
	for name := range want {
		if err := s.Put(ctx, name, []byte("0123456789")); err != nil {
			t.Fatal(err)
		}
	}
	if all, some, none := list(""), list("a"), list("b"); !maps.Equal(all, want) || len(some) != 2 || some["a/g/1"] != 10 || len(none) != 0 {
		t.Errorf("%d of %d objects are listed, %v in one folder and %v in another", len(all), len(want), some, none)
	}
	for want, part := range map[string][2]int64{"234": {2, 3}, "89": {8, 5}, "": {10, 5}} {
		if got, err := s.Get(ctx, "a/g/1", part[0], part[1]); err != nil || string(got) != want {
			t.Errorf("the part %d is %q, %v", part, got, err)
		}
	}
	want["a/g/2"] = 0
	for name := range want {
		if err := s.Delete(ctx, name); err != nil {
			t.Errorf("delete %s: %v", name, err)
		}
	}
	if _, err := s.Get(ctx, "a/g/1", 0, 1); !errors.Is(err, notFound) || len(list("")) != 0 {
		t.Errorf("after the deletion: %v, %v", err, list(""))
	}
}

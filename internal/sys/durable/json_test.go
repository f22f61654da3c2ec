package durable

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestReadJSONTellsMissingFromDamagedAndUnreadable(t *testing.T) {
	type state struct{ A, B int }
	dir := t.TempDir()
	path := filepath.Join(dir, "state.json")

	if err := WriteJSON(path, state{1, 2}); err != nil {
		t.Fatal(err)
	}
	if got, found, err := ReadJSON[state](path); got != (state{1, 2}) || !found || err != nil {
		t.Errorf("a written file: %v, %t, %v", got, found, err)
	}

	for _, damaged := range []string{"", `{"A":1`, `{"A":1,"B":"x"}`} {
		if err := os.WriteFile(path, []byte(damaged), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, found, err := ReadJSON[state](path); got != (state{}) || !found || !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: %v, %t, %v", damaged, got, found, err)
		}
	}

	for range 2 {
		if err := Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	if _, found, err := ReadJSON[state](path); found || err != nil {
		t.Errorf("a missing file: %t, %v", found, err)
	}

	if _, found, err := ReadJSON[state](dir); found || err == nil || errors.Is(err, ErrDamaged) {
		t.Errorf("a directory: %t, %v", found, err)
	}
}

package boltfile

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

var testBuckets = []string{"large", "small"}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// contents opens a file and returns its values, by bucket and key.
func contents(path string) (all map[string]string, migrated bool, err error) {
	f, err := Open(path)
	if err != nil {
		return nil, false, err
	}
	all = make(map[string]string)
	for _, b := range testBuckets {
		err = errors.Join(err, f.Each(b, func(k, _ []byte) error {
			v, err := f.Get(b, k)
			all[b+"/"+string(k)] = string(v)
			return err
		}))
	}
	return all, f.Migrated, errors.Join(err, f.Close())
}

// filled returns a file with a branch, overflow, an inline bucket and free pages.
func filled(t testing.TB) (path string, raw []byte) {
	path = filepath.Join(t.TempDir(), "f.db")
	f, err := Open(path)
	must(t, err)
	for round := range 3 {
		must(t, f.Update(func(tx *Tx) (err error) {
			for i := range 6 {
				err = errors.Join(err, tx.Put("large", fmt.Appendf(nil, "key%d", i), bytes.Repeat([]byte{byte('a' + round)}, 700*i)))
			}
			return errors.Join(err, tx.Put("small", []byte("term"), []byte{byte(round)}))
		}))
	}
	must(t, f.Close())
	raw, err = os.ReadFile(path)
	must(t, err)
	return path, raw
}

// Whatever bit changes in the headers of any page, the file has what it had or is refused.
func TestChangedBits(t *testing.T) {
	path, raw := filled(t)
	want, _, err := contents(path)
	must(t, err)
	refused := 0
	for at := range raw {
		page := raw[at-at%os.Getpagesize():]
		if at%os.Getpagesize() >= 224 && at%251 != 0 || bytes.Equal(page[:headerLen], make([]byte, headerLen)) {
			continue
		}
		bit := byte(1) << ((at + at/8) % 8)
		raw[at] ^= bit
		file, err := os.OpenFile(path, os.O_WRONLY, 0) // cutting it would wait for the disk
		must(t, err)
		_, err = file.Write(raw)
		must(t, errors.Join(err, file.Close()))
		raw[at] ^= bit
		switch got, _, err := contents(path); {
		case errors.Is(err, ErrDamaged) && strings.Contains(err.Error(), path):
			refused++
		case err != nil || !maps.Equal(got, want):
			t.Fatalf("bit %#x of byte %d: %d keys, %v", bit, at, len(got), err)
		}
	}
	if refused < 500 {
		t.Errorf("only %d changes were refused", refused)
	}
}

func TestCutFile(t *testing.T) {
	path, raw := filled(t)
	for _, size := range []int{0, 40, os.Getpagesize(), 2 * os.Getpagesize(), len(bytes.TrimRight(raw, "\x00")) - 1} {
		must(t, os.WriteFile(path, raw[:size], 0o600))
		if _, _, err := contents(path); !errors.Is(err, ErrDamaged) {
			t.Errorf("cut to %d bytes: %v", size, err)
		}
	}
}

// No intact file is refused, whatever shape its writes gave it.
func TestSumFollowsTheWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("long: checks the file after each of many writes")
	}

	path, rnd, want := filepath.Join(t.TempDir(), "f.db"), rand.New(rand.NewPCG(1, 1)), map[string]string{}
	for round := range 30 {
		f, err := Open(path)
		must(t, err)
		if f.Update(func(tx *Tx) error { return errors.Join(tx.Put("small", []byte("x"), nil), errors.New("undone")) }) == nil {
			t.Fatal("a failed transaction is committed")
		}
		must(t, []func(func(*Tx) error) error{f.Update, f.Batch}[round%2](func(tx *Tx) (err error) {
			for range 1 << rnd.IntN(14) {
				b, k, v := testBuckets[rnd.IntN(2)], fmt.Sprintf("%060d", rnd.IntN(3000)), strings.Repeat("v", rnd.IntN(3)*rnd.IntN(500))
				if round%3 == 2 || rnd.IntN(4) == 0 {
					delete(want, b+"/"+k)
					err = errors.Join(err, tx.Delete(b, []byte(k)))
				} else {
					want[b+"/"+k] = v
					err = errors.Join(err, tx.Put(b, []byte(k), []byte(v)))
				}
			}
			return err
		}))
		must(t, f.Close())
		if got, migrated, err := contents(path); err != nil || migrated || !maps.Equal(got, want) {
			t.Fatalf("round %d: %d keys, want %d; migrated %t, %v", round, len(got), len(want), migrated, err)
		}
	}
}

// An older build creates the file, and writes it again after a downgrade.
func TestOlderBuildsWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f.db")
	for _, value := range []string{"before the upgrade", "after the downgrade"} {
		db, err := bbolt.Open(path, 0o600, nil)
		must(t, err)
		must(t, errors.Join(db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte("small"))
			if err != nil {
				return err
			}
			return b.Put([]byte("k"), []byte(value))
		}), db.Close()))
		for _, first := range []bool{true, false} {
			if got, migrated, err := contents(path); err != nil || migrated != first || got["small/k"] != value {
				t.Fatalf("%s: %v, migrated %t, %v", value, got, migrated, err)
			}
		}
	}
	raw, err := os.ReadFile(path)
	must(t, errors.Join(err, os.WriteFile(path, bytes.ReplaceAll(raw, []byte("downgrade"), []byte("downgradd")), 0o600)))
	if _, _, err := contents(path); !errors.Is(err, ErrDamaged) {
		t.Errorf("a change after the migration: %v", err)
	}
}

func FuzzWalk(f *testing.F) {
	_, raw := filled(f)
	f.Add(uint32(0), []byte{})
	f.Add(uint32(2*os.Getpagesize()+8), []byte{1, 0, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, at uint32, with []byte) {
		changed := bytes.Clone(raw)
		copy(changed[int(at)%len(raw):], with)
		_, err := walk(bytes.NewReader(changed), int64(len(changed)), func(_, _, _ []byte) {})
		if err != nil && (!errors.Is(err, ErrDamaged) || bytes.Equal(changed, raw)) {
			t.Fatal(err)
		}
	})
}

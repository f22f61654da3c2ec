package raftnode

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	boltstore "github.com/hashicorp/raft-boltdb/v2"

	"lockstep/internal/raft/raftnode/logend"
	"lockstep/internal/raft/raftnode/snapstore"
)

// remembered opens a data_dir as a start does, and returns all that the node would vote and serve by.
func remembered(cfg Config) (all string, err error) {
	n := New(cfg)
	id, err := identityFor(n.cfg)
	if err != nil {
		return "", err
	}
	n.identity.Store(id)
	opened, err := n.openGroups()
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, closeStores(opened)) }()
	raw, err := json.Marshal(id)
	all = string(raw)
	for group, s := range opened {
		err = errors.Join(err, s.disk.marks.stable.(stableStore).Each(stableBucket, func(k, v []byte) error {
			all += fmt.Sprintf("\n%s=%x", k, v)
			return nil
		}))
		first, last := s.disk.sizes.Span()
		entries := sha256.New()
		var members raft.Configuration
		metas, listErr := s.snaps.List()
		if len(metas) > 0 {
			members = metas[0].Configuration
		}
		for i := first; i <= last; i++ {
			var l raft.Log
			err = errors.Join(err, s.disk.read(i, &l))
			fmt.Fprint(entries, l.Term, l.Type, len(l.Data))
			_, _ = entries.Write(l.Data)
			if l.Type == raft.LogConfiguration {
				members = raft.DecodeConfiguration(l.Data)
			}
		}
		state, stateErr := s.lastState(uint32(group))
		if err = errors.Join(err, listErr, stateErr); err != nil {
			return "", err
		}
		all += fmt.Sprintf("\nentries %d to %d: %x; members %v; state %x", first, last, entries.Sum(nil), members, sha256.Sum256(state.Encode()))
	}
	return all, nil
}

// filesIn returns the files below a directory, relative to it.
func filesIn(dir string) (names []string, err error) {
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			names = append(names, name)
		}
		return err
	})
	return names, err
}

// namesFileAndStep reports whether a refusal tells an operator enough.
func namesFileAndStep(err error, file string) bool {
	return strings.Contains(err.Error(), filepath.Base(file)) && strings.Contains(err.Error(), "`lockstep members replace")
}

// usedByte draws a position in a file, away from the zeros that fill most of some.
func usedByte(rnd *rand.Rand, raw []byte) int {
	at := rnd.IntN(max(1, len(bytes.TrimRight(raw, "\x00"))))
	for at > 0 && raw[at] == 0 {
		at--
	}
	return at
}

// damagesOf returns contents that a file may have after one fault, by name; nil: it is gone.
func damagesOf(rnd *rand.Rand, raw []byte) map[string][]byte {
	used := len(bytes.TrimRight(raw, "\x00"))
	out := map[string][]byte{"removed": nil, "empty": {}, "cut by half": raw[:used/2], "cut by a byte": raw[:max(used-1, 0)]}
	places := []int{0, used - 1, usedByte(rnd, raw), usedByte(rnd, raw), usedByte(rnd, raw)}
	for _, field := range regexp.MustCompile(`"(Index|Term|Suffrage|ID|incarnation|member|BaseIndex|MinIndex)": ?"?[0-9a-z]|CurrentTerm.{8}`).FindAllIndex(raw, 8) {
		places = append(places, field[1]-1)
	}
	for _, at := range places {
		if at >= 0 && at < len(raw) {
			changed := bytes.Clone(raw)
			changed[at] ^= 1
			out[fmt.Sprintf("bit in byte %d", at)] = changed
		}
	}
	return out
}

// damageEachFile damages one file at a time in copies of a data_dir.
func damageEachFile(t *testing.T, cfg Config) {
	sound, rnd := cfg.DataDir, rand.New(rand.NewPCG(1, 1))
	cfg.DataDir = filepath.Join(simDir(t), "data")
	defer func() { must(t, os.RemoveAll(filepath.Dir(cfg.DataDir))) }()
	must(t, replaceDir(cfg.DataDir, sound))
	want, err := remembered(cfg)
	must(t, err)
	names, err := filesIn(sound)
	must(t, err)
	if !strings.Contains(strings.Join(names, " "), "meta.json") {
		t.Fatalf("there is no snapshot among %v", names)
	}
	for _, name := range names {
		raw, err := os.ReadFile(filepath.Join(sound, name))
		must(t, err)
		for how, changed := range damagesOf(rnd, raw) {
			path := filepath.Join(cfg.DataDir, name)
			must(t, errors.Join(replaceDir(cfg.DataDir, sound), os.Remove(path)))
			if changed != nil {
				must(t, os.WriteFile(path, changed, 0o600))
			}
			got, err := remembered(cfg)
			if err != nil && !namesFileAndStep(err, name) {
				t.Errorf("%s, %s: the refusal lacks the file or the next step: %v", name, how, err)
			}
			if err != nil { // a supervisor starts the node again
				got, err = remembered(cfg)
			}
			if err == nil && got != want {
				t.Errorf("%s, %s: the node starts with\n%s\nwant\n%s", name, how, got, want)
			}
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// loadedWitnessCluster has snapshots and trimmed logs, and entries after them. Node 3 is the witness.
func loadedWitnessCluster(t *testing.T, kind string) *testCluster {
	c := newTestCluster(t, 3, func(cfg *Config) {
		cfg.LogStore, cfg.SegmentBytes, cfg.Self.Witness = kind, 16<<10, cfg.NodeID == 3
	})
	c.start(1, 2, 3)
	c.raiseLevel()
	c.waitReady()
	c.openLoad()
	for round := range 3 {
		c.load(12<<10, 1<<10)
		for id := range c.nodes {
			if g := c.caughtUp(id); round < 2 {
				snapshotNow(t, g)
			}
		}
	}
	return c
}

// A bit changes in each file in turn, and each is cut and removed. The node then remembers all that
// it did, or refuses to start and names the file and the next step.
func TestEachFileDamaged(t *testing.T) {
	if testing.Short() {
		t.Skip("long: starts a node for each damage to each file")
	}

	for _, kind := range []string{StoreWAL, StoreBoltDB} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			c := loadedWitnessCluster(t, kind)
			for _, g := range c.nodes[3].groups { // it writes nothing more, as after a kill
				g.running.Load().stores.guard.Fail(errGone)
			}
			_ = c.nodes[3].Close()
			delete(c.nodes, 3)
			c.stop(1, 2)
			t.Run("stopped node", func(t *testing.T) { damageEachFile(t, c.config(1)) })
			t.Run("killed witness", func(t *testing.T) { damageEachFile(t, c.config(3)) })
			for group := range uint32(2) { // the notes had not reached the disk
				must(t, os.Truncate(filepath.Join(groupDir(c.dataDir(3), group), logend.File), 0))
			}
			t.Run("witness after a power cut", func(t *testing.T) { damageEachFile(t, c.config(3)) })
		})
	}
}

// One start gives an older build's data_dir all checksums.
func TestOldDataDirectoriesGetChecksums(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		archives, err := filepath.Glob(filepath.Join(oldData, "*-"+StoreWAL+".tar.gz"))
		if err != nil || len(archives) == 0 {
			t.Fatalf("%d archives, %v", len(archives), err)
		}
		c := newTestCluster(t, 1, smallLogs(StoreWAL))
		must(t, unpack(archives[0], c.dataDir(1)))
		_, err = remembered(c.config(1))
		must(t, err)
		sums, err := filepath.Glob(filepath.Join(groupDir(c.dataDir(1), 1), snapstore.Dir, "*", "meta.crc"))
		if err != nil || len(sums) == 0 {
			t.Fatalf("no snapshot has got a checksum: %v", err)
		}
		damageEachFile(t, c.config(1))
	})
}

// After a downgrade, an older build may shorten the log. It does not lower the note of its end.
func TestLogShortenedByAnOlderBuild(t *testing.T) {
	cfg := crashedLog(t, StoreBoltDB, false)
	log, err := boltstore.NewBoltStore(filepath.Join(cfg.dir, "log.db"))
	must(t, err)
	must(t, errors.Join(log.DeleteRange(41, 50), log.Close()))
	if _, err := reopen(t, cfg); !errors.Is(err, errDamaged) {
		t.Fatalf("the lost end is not noticed: %v", err)
	}
	stable, err := boltstore.NewBoltStore(filepath.Join(cfg.dir, stableFile))
	must(t, err)
	if got, err := stable.Get([]byte(incarnationKey)); err != nil || string(got) != "me" {
		t.Errorf("an older build reads %q, %v", got, err)
	}
	must(t, stable.Close())
	for range 2 {
		if last, err := reopen(t, cfg); err != nil || last != 40 {
			t.Fatalf("opened up to %d, %v", last, err)
		}
	}
}

// Sectors of zeros in a batch are not taken for sectors that a crash lost, and the other way round.
func TestZerosInTheLastBatch(t *testing.T) {
	for _, size := range []int{3000, 3 << 20} {
		cfg := smallSegments(t)
		cfg.segmentBytes = 4 << 20
		s, err := openStores(cfg)
		must(t, err)
		last := numbered(2, 2, 1)[0]
		last.Data = append(make([]byte, size), last.Data...)
		must(t, errors.Join(s.stable.Set([]byte(incarnationKey), []byte("me")), s.logs.StoreLog(&raft.Log{Index: 1, Term: 1, Data: make([]byte, 2000)}),
			s.logs.StoreLog(last), s.end.Lower(1)))
		s.guard.Fail(errGone)
		must(t, s.close())
		path, at := logFile(t, cfg.dir, 2, 1)
		flip(t, path, at+1)
		if got, err := reopen(t, cfg); !errors.Is(err, errDamaged) {
			t.Errorf("a changed bit after %d zeros: opened up to %d, %v", size, got, err)
		}
		overwrite(t, path, (at/512+1)*512, make([]byte, 512))
		if got, err := reopen(t, cfg); err != nil || got != 1 {
			t.Errorf("a lost sector after %d zeros: opened up to %d, %v", size, got, err)
		}
	}
}

// No crash changes one bit in a frame's header, so the last batch is not taken for a torn one.
func TestBitInAHeaderOfTheLastBatch(t *testing.T) {
	cfg := crashedLog(t, StoreWAL, false)
	must(t, os.Remove(filepath.Join(cfg.dir, logend.File)))
	path, at := logFile(t, cfg.dir, 50, 1)
	raw, err := os.ReadFile(path)
	must(t, err)
	entry, commit := at-at%8, int64(len(bytes.TrimRight(raw, "\x00"))-1)/8*8
	for raw[entry] != walFrameEntry || raw[entry+1] != 0 {
		entry -= 8
	}
	for _, at := range []int64{entry, entry + 4, entry + 5, entry + 6, entry + 7, commit} {
		for _, bit := range []byte{1, 2, 0x10} {
			overwrite(t, path, at, []byte{raw[at] ^ bit})
			if last, err := reopen(t, cfg); !errors.Is(err, errDamaged) {
				t.Errorf("bit %#x of byte %d: opened up to %d, %v", bit, at, last, err)
			}
			overwrite(t, path, at, raw[at:at+1])
		}
	}
}

//go:build e2e

package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// What may happen to a file.
const (
	FileChanged = "changed" // by one bit
	FileCut     = "cut"
	FileRemoved = "removed"
)

// FileDamages lists them.
var FileDamages = []string{FileChanged, FileCut, FileRemoved}

// raftRuns is what Raft logs first. A node has checked all its files by then.
const raftRuns = "entering follower state"

// Damage is a damaged file of a node that was started with it.
type Damage struct {
	File, How string // File is relative to data_dir

	n        *Node
	before   map[string][]byte // all files
	raftRuns int
	logged   int64 // size of the node's log at the start
}

// Files returns the files of a node's data_dir, relative to it.
func (n *Node) Files(t *testing.T) (names []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(n.DataDir()), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// StartDamaged damages a file of a node that has ended, and starts the node.
func (n *Node) StartDamaged(t *testing.T, file, how string, rnd *rand.Rand) *Damage {
	t.Helper()
	d := &Damage{File: file, How: how, n: n, before: map[string][]byte{}, raftRuns: len(n.LogLines(raftRuns))}
	log, err := os.Stat(n.LogFile())
	for _, name := range n.Files(t) {
		raw, readErr := os.ReadFile(d.path(name))
		d.before[name], err = raw, errors.Join(err, readErr)
	}
	if err != nil {
		t.Fatal(err)
	}
	d.logged = log.Size()
	raw := bytes.Clone(d.before[file])
	at := rnd.IntN(max(1, len(bytes.TrimRight(raw, "\x00"))))
	for at > 0 && raw[at] == 0 { // most of some files is zeros
		at--
	}
	switch {
	case how == FileRemoved: // it keeps its inode, by which a witness knows its data_dir
		err = os.Rename(d.path(file), d.aside())
	case how == FileCut || len(raw) == 0:
		err = os.Truncate(d.path(file), int64(at*rnd.IntN(2)))
	default:
		raw[at] ^= 1 << rnd.IntN(8)
		err = os.WriteFile(d.path(file), raw, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.StartProxy(t)
	return d
}

func (d *Damage) path(name string) string { return filepath.Join(d.n.DataDir(), name) }
func (d *Damage) aside() string           { return d.path("removed") }

func (d *Damage) String() string { return fmt.Sprintf("%s of node %d is %s", d.File, d.n.ID, d.How) }

// Refused waits until the node runs Raft or has refused to. It returns an error unless a refusal
// names the file and the next step.
func (d *Damage) Refused(ctx context.Context) (bool, error) {
	err := WaitUntil(ctx, 20*time.Millisecond, func(context.Context) error {
		if d.n.Running() && len(d.n.LogLines(raftRuns)) == d.raftRuns {
			return fmt.Errorf("%s, and the node neither runs nor ends", d)
		}
		return nil
	})
	if err != nil || d.n.Running() {
		return false, err
	}
	log, err := os.ReadFile(d.n.LogFile())
	if err != nil {
		return true, err
	}
	_, said, _ := strings.Cut("\n"+string(log[d.logged:]), "\nlockstep: ")
	if !strings.Contains(said, filepath.Base(d.File)) || !strings.Contains(said, "`lockstep members replace") || len(d.n.LogLines(raftRuns)) > d.raftRuns {
		return true, fmt.Errorf("%s, and the node does not refuse with the file and the next step: %s", d, Tail(d.n.LogFile(), 3))
	}
	return true, nil
}

// Undo gives a node that has refused its data_dir back as it was. One that runs keeps the damage.
func (d *Damage) Undo(t *testing.T, refused bool) {
	t.Helper()
	var err error
	if refused {
		if d.How == FileRemoved {
			err = os.Rename(d.aside(), d.path(d.File))
		}
		for _, name := range slices.DeleteFunc(d.n.Files(t), func(name string) bool { return d.before[name] != nil }) {
			err = errors.Join(err, os.Remove(d.path(name)))
			_ = os.Remove(filepath.Dir(d.path(name))) // if that was its last file
		}
		for name, raw := range d.before {
			err = errors.Join(err, os.MkdirAll(filepath.Dir(d.path(name)), 0o700))
			if now, readErr := os.ReadFile(d.path(name)); readErr != nil || !bytes.Equal(now, raw) {
				err = errors.Join(err, os.WriteFile(d.path(name), raw, 0o600))
			}
		}
	}
	if err := errors.Join(err, os.RemoveAll(d.aside())); err != nil {
		t.Fatal(err)
	}
}

// ReturnSnapshot puts back the snapshot with the damaged file, if the node has set it aside.
func (d *Damage) ReturnSnapshot(t *testing.T) {
	t.Helper()
	dir := filepath.Dir(d.File)
	if _, err := os.Stat(d.path(dir)); err == nil {
		return
	}
	aside := filepath.Join(d.path(dir), "..", "..", "damaged-"+filepath.Base(dir))
	err := errors.Join(os.RemoveAll(aside), os.MkdirAll(d.path(dir), 0o700))
	for name, raw := range d.before {
		if filepath.Dir(name) == dir {
			err = errors.Join(err, os.WriteFile(d.path(name), raw, 0o600))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

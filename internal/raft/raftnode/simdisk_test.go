package raftnode

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"

	"lockstep/internal/raft/walstore"
)

// errGone is returned by writes after the process has ended.
var errGone = errors.New("the simulated process is gone")

// diskPlan is what happens at one of the next writes.
type diskPlan struct {
	in    int   // number of writes until then, 0 for no plan
	err   error // the error of the write; nil: the process ends
	after bool  // the process ends after the write
}

// simDisk is a machine's disk. It counts the writes of Raft's stores, executes the plan at the
// planned write, and knows what is not synced.
type simDisk struct {
	atVote atomic.Pointer[diskPlan] // begins at the next write of term or vote

	mu     sync.Mutex // guards what follows
	rnd    *rand.Rand
	plan   diskPlan
	gone   bool
	broken error                // the error of every write
	died   chan struct{}        // closed when gone becomes true
	loose  map[string]*simLoose // files with unsynced changes, by path
}

// simLoose is what a power cut may remove from a file.
type simLoose struct {
	born  bool // its directory entry is not synced
	undos []simUndo
}

type simUndo struct {
	at  int64
	was []byte
}

func newSimDisk(seed uint64, id int32) *simDisk {
	return &simDisk{rnd: rand.New(rand.NewPCG(seed, uint64(100+id))), died: make(chan struct{}), loose: make(map[string]*simLoose)}
}

// arrange plans what happens at one of the next writes.
func (d *simDisk) arrange(p diskPlan) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.plan = p
}

// die fails all further writes.
func (d *simDisk) die() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dieLocked()
}

func (d *simDisk) dieLocked() {
	if !d.gone {
		d.gone = true
		close(d.died)
	}
}

// restart prepares the disk for the next process.
func (d *simDisk) restart() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gone, d.broken, d.plan, d.died = false, nil, diskPlan{}, make(chan struct{})
}

// ended is closed when the process has ended at a write.
func (d *simDisk) ended() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.died
}

// failing reports whether a planned write error happened.
func (d *simDisk) failing() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.gone || d.broken != nil
}

// write runs every write of the stores.
func (d *simDisk) write(f func() error) error {
	d.mu.Lock()
	last := false
	switch {
	case d.gone:
		d.mu.Unlock()
		return errGone
	case d.broken != nil:
		defer d.mu.Unlock()
		return d.broken
	case d.plan.in > 0:
		d.plan.in--
		if d.plan.in > 0 {
			break
		}
		if d.broken = d.plan.err; d.broken != nil {
			defer d.mu.Unlock()
			return d.broken
		}
		if !d.plan.after {
			defer d.mu.Unlock()
			d.dieLocked()
			return errGone
		}
		last = true
	}
	d.mu.Unlock()
	err := f()
	if last {
		d.die()
		return errGone
	}
	return err
}

// powerCut undoes unsynced changes: each sector stays or is lost.
func (d *simDisk) powerCut() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	const sector = 512
	for path, l := range d.loose {
		if l.born && d.rnd.IntN(2) == 0 {
			if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
			continue
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		for _, u := range slices.Backward(l.undos) {

			for from := int64(0); from < int64(len(u.was)); {
				to := min(int64(len(u.was)), ((u.at+from)/sector+1)*sector-u.at)
				if d.rnd.IntN(2) == 0 {
					if _, err := f.WriteAt(u.was[from:to], u.at+from); err != nil {
						return errors.Join(err, f.Close())
					}
				}
				from = to
			}
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	clear(d.loose)
	return nil
}

// replaced notes that other files, which are safe, stand where the stores wrote.
func (d *simDisk) replaced() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.loose)
}

// synced notes that a file is safe.
func (d *simDisk) synced(path string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.loose, path)
}

func (d *simDisk) note(path string, f func(l *simLoose)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.loose[path] == nil {
		d.loose[path] = new(simLoose)
	}
	f(d.loose[path])
}

// simFiles are the segments of raft-wal on a simulated disk. It implements walstore.Files.
type simFiles struct {
	walstore.Files
	d *simDisk
}

func (d *simDisk) files() simFiles { return simFiles{walstore.NewDisk(hclog.NewNullLogger()), d} }

func (s simFiles) Create(dir, name string, size uint64) (walstore.File, error) {
	var f walstore.File
	path := filepath.Join(dir, name)
	err := s.d.write(func() (err error) {
		if f, err = s.Files.Create(dir, name, size); err == nil {
			s.d.note(path, func(l *simLoose) { l.born = true })
		}
		return err
	})
	if err != nil {
		if f != nil {
			_ = f.Close()
		}
		return nil, err
	}
	return &simFile{f, s.d, path}, nil
}

func (s simFiles) Open(dir, name string) (walstore.File, error) {
	f, err := s.Files.Open(dir, name)
	if err != nil {
		return nil, err
	}
	return &simFile{f, s.d, filepath.Join(dir, name)}, nil
}

func (s simFiles) Delete(dir, name string) error {
	return s.d.write(func() error {
		s.d.synced(filepath.Join(dir, name))
		return s.Files.Delete(dir, name)
	})
}

type simFile struct {
	walstore.File
	d    *simDisk
	path string
}

func (f *simFile) WriteAt(p []byte, at int64) (n int, err error) {
	err = f.d.write(func() error {
		was := make([]byte, len(p)) // zeros after the end of the file
		_, _ = f.ReadAt(was, at)
		f.d.note(f.path, func(l *simLoose) { l.undos = append(l.undos, simUndo{at, was}) })
		n, err = f.File.WriteAt(p, at)
		return err
	})
	return n, err
}

func (f *simFile) Sync() error {
	return f.d.write(func() error {
		err := f.File.Sync()
		if err == nil {
			f.d.synced(f.path)
		}
		return err
	})
}

// simMeta is the list of segments of raft-wal.
type simMeta struct {
	types.MetaStore
	d *simDisk
}

func (m simMeta) CommitState(s types.PersistentState) error {
	return m.d.write(func() error { return m.MetaStore.CommitState(s) })
}

// simStable stores term and vote.
type simStable struct {
	raft.StableStore
	d *simDisk
}

func (s simStable) write(f func() error) error {
	if p := s.d.atVote.Swap(nil); p != nil {
		s.d.arrange(*p)
	}
	return s.d.write(f)
}

func (s simStable) Set(k, v []byte) error {
	return s.write(func() error { return s.StableStore.Set(k, v) })
}

func (s simStable) SetUint64(k []byte, v uint64) error {
	return s.write(func() error { return s.StableStore.SetUint64(k, v) })
}

// simLog is a log whose files are not simulated.
type simLog struct {
	raft.LogStore
	d *simDisk
}

func (s simLog) StoreLogs(ls []*raft.Log) error {
	return s.d.write(func() error { return s.LogStore.StoreLogs(ls) })
}

func (s simLog) DeleteRange(from, to uint64) error {
	return s.d.write(func() error { return s.LogStore.DeleteRange(from, to) })
}

// simSnaps are the snapshots.
type simSnaps struct {
	raft.SnapshotStore
	d *simDisk
}

func (s simSnaps) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (sink raft.SnapshotSink, err error) {
	err = s.d.write(func() error {
		sink, err = s.SnapshotStore.Create(v, index, term, c, at, t)
		return err
	})
	if err != nil {
		return nil, err
	}
	return simSink{sink, s.d}, nil
}

type simSink struct {
	raft.SnapshotSink
	d *simDisk
}

func (k simSink) Write(p []byte) (n int, err error) {
	err = k.d.write(func() error {
		n, err = k.SnapshotSink.Write(p)
		return err
	})
	return n, err
}

func (k simSink) Close() error { return k.d.write(k.SnapshotSink.Close) }

// Package boltlog is a Raft log in BoltDB that can erase the entries it has deleted.
//
// The Raft log contains users' records, which must not stay on disk after they are deleted. bbolt only marks a page as free, and
// leaves its bytes in the file until the page is reused, which may never happen. This package therefore overwrites the free pages,
// 8 MiB at a time.
package boltlog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	boltstore "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"lockstep/internal/sys/boltfile"
)

// eraseAtOnce is how many bytes Erase overwrites in one step. All other operations on the log are blocked during a step.
const eraseAtOnce = 8 << 20

// Log is a raft.LogStore. Any goroutine may call its methods.
type Log struct {
	path   string
	store  *boltstore.BoltStore
	db     *bbolt.DB   // the database inside store
	erased atomic.Bool // nothing was deleted since the last Erase

	// Every transaction holds pages for reading, and Erase holds it exclusively. The lock is needed because a write transaction may
	// reuse a free page, and a read transaction may still refer to one.
	pages  sync.RWMutex
	closed bool
}

// Open checks and opens a log, or creates one.
func Open(path string) (*Log, error) {
	if err := boltfile.CheckPages(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}

	store, err := boltstore.New(boltstore.Options{Path: path,
		BoltOptions: &bbolt.Options{Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}})
	if err != nil {
		return nil, err
	}
	return &Log{path: path, store: store, db: databaseOf(store)}, nil
}

// Close closes the log. A running Erase writes nothing afterwards.
func (l *Log) Close() error {
	l.pages.Lock()
	defer l.pages.Unlock()
	l.closed = true
	return l.store.Close()
}

// FirstIndex implements raft.LogStore.
func (l *Log) FirstIndex() (uint64, error) {
	l.pages.RLock()
	defer l.pages.RUnlock()
	return l.store.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (l *Log) LastIndex() (uint64, error) {
	l.pages.RLock()
	defer l.pages.RUnlock()
	return l.store.LastIndex()
}

// GetLog implements raft.LogStore.
func (l *Log) GetLog(index uint64, e *raft.Log) error {
	l.pages.RLock()
	defer l.pages.RUnlock()
	return l.store.GetLog(index, e)
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l *Log) StoreLogs(es []*raft.Log) error {
	l.pages.RLock()
	defer l.pages.RUnlock()
	return l.store.StoreLogs(es)
}

// DeleteRange implements raft.LogStore.
func (l *Log) DeleteRange(from, to uint64) error {
	l.pages.RLock()
	defer l.pages.RUnlock()
	defer l.erased.Store(false)
	return l.store.DeleteRange(from, to)
}

// Erase overwrites the free pages with zeros. A crash during Erase is harmless, because any bbolt transaction may overwrite free
// pages too.
func (l *Log) Erase(ctx context.Context) error {
	if l.erased.Swap(true) {
		return nil
	}

	err := l.erase(ctx)
	if err != nil {
		l.erased.Store(false)
	}
	return err
}

func (l *Log) erase(ctx context.Context) error {
	file, err := os.OpenFile(l.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()

	pageSize, stale, err := l.stalePages(file)
	if err != nil {
		return err
	}

	for some := range slices.Chunk(stale, int(eraseAtOnce/pageSize)) {
		if err := errors.Join(l.overwrite(file, some), file.Sync(), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// stalePages returns the free pages that hold anything but zeros.
func (l *Log) stalePages(file *os.File) (pageSize int64, stale []int64, err error) {
	// FreePages reads every page's header while the log is locked. Load the file into the page cache first, because reading it from
	// disk could block a write for too long.
	if _, err := io.Copy(io.Discard, file); err != nil {
		return 0, nil, err
	}

	l.pages.Lock()
	pageSize, free, err := boltfile.FreePages(file)
	l.pages.Unlock()
	if err != nil {
		return 0, nil, err
	}

	page := make([]byte, pageSize)
	zeros := make([]byte, pageSize)
	for id := range int64(len(free)) {
		if !free[id] {
			continue
		}
		if _, err := file.ReadAt(page, id*pageSize); err != nil {
			return 0, nil, err
		}
		if !bytes.Equal(page, zeros) {
			stale = append(stale, id)
		}
	}
	return pageSize, stale, nil
}

// overwrite writes zeros to those of the pages that are still free.
func (l *Log) overwrite(file *os.File, pages []int64) error {
	l.pages.Lock()
	defer l.pages.Unlock()
	if l.closed {
		return os.ErrClosed
	}

	pageSize, free, err := boltfile.FreePages(file)
	if err != nil {
		return err
	}

	zeros := make([]byte, pageSize)
	for _, id := range pages {
		if !free[id] {
			continue
		}
		if _, err := file.WriteAt(zeros, id*pageSize); err != nil {
			return err
		}
	}
	return nil
}

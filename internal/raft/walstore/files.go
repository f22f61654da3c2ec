package walstore

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft-wal/fs"

	"lockstep/internal/sys/durable"
)

// Files creates, opens and deletes segment files.
type Files interface {
	// Create creates a file of size zeros. It fails if the file exists.
	Create(dir, name string, size uint64) (File, error)
	Open(dir, name string) (File, error)
	// Delete removes a file durably.
	Delete(dir, name string) error
}

// File is the file of a segment. One goroutine at a time writes, syncs or finishes it.
type File interface {
	io.ReaderAt // does not read ahead before Finish
	io.WriterAt // takes whole blocks from aligned memory
	io.Closer
	// Block is the unit of writes, a power of two.
	Block() int
	// Sync makes the written data and the file's directory entry durable.
	Sync() error
	// Prefetch starts to read bytes that will be needed soon.
	Prefetch(at, n int64)
	// Finish declares that the file will not be written again.
	Finish()
}

const (
	minBlock = 4 << 10
	// maxBlock is the largest block or page of a kernel. A file system that prefers larger writes,
	// as ZFS and NFS do, does not require them.
	maxBlock = 64 << 10
)

// Disk is the real Files. It uses direct I/O where the file system allows it.
type Disk struct {
	log        hclog.Logger
	openDirect func(path string) (directWriter, error)
	refused    sync.Once
}

type directWriter interface {
	io.WriterAt
	io.Closer
}

// NewDisk returns a Disk.
func NewDisk(log hclog.Logger) *Disk {
	return &Disk{log: log, openDirect: openDirect}
}

// Create implements Files.
func (d *Disk) Create(dir, name string, size uint64) (File, error) {
	f, err := fs.New().Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	return d.Open(dir, name)
}

// Delete implements Files.
func (*Disk) Delete(dir, name string) error { return fs.New().Delete(dir, name) }

// Open implements Files.
func (d *Disk) Open(dir, name string) (File, error) {
	cached, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	info, err := cached.Stat()
	if err != nil {
		return nil, errors.Join(err, cached.Close())
	}
	f := &diskFile{File: cached, disk: d, block: blockFor(int(info.Sys().(*syscall.Stat_t).Blksize), os.Getpagesize())}
	if f.direct, err = d.openDirect(cached.Name()); err != nil && !d.refuses(err) {
		return nil, errors.Join(err, cached.Close())
	}
	setReadAhead(cached, false)
	return f, nil
}

// blockFor returns a unit that is made of whole sectors, blocks of the file system and pages.
func blockFor(preferred, page int) int {
	if preferred > maxBlock || preferred&(preferred-1) != 0 {
		preferred = 0
	}
	return max(minBlock, page, preferred)
}

// refuses reports whether err means that the file system has no direct writes, or not of this size.
func (d *Disk) refuses(err error) bool {
	if !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return false
	}
	d.refused.Do(func() {
		d.log.Info("the file system refuses direct writes: the raft log goes through the page cache, which costs more CPU", "reason", err)
	})
	return true
}

// diskFile has two descriptors: the embedded File for reads and syncs, and direct for O_DIRECT writes.
type diskFile struct {
	*os.File
	disk      *Disk
	direct    directWriter // nil: writes go through the page cache
	block     int
	end       int64 // of what was written since the file was opened
	dirSynced bool  // the directory was synced
}

func (f *diskFile) Block() int { return f.block }

// WriteAt implements File. Some file systems take O_DIRECT at open, and refuse the write.
func (f *diskFile) WriteAt(p []byte, at int64) (int, error) {
	f.end = max(f.end, at+int64(len(p)))
	if f.direct != nil {
		n, err := f.direct.WriteAt(p, at)
		if err == nil || !f.disk.refuses(err) {
			return n, err
		}
		f.closeDirect()
	}
	return f.File.WriteAt(p, at)
}

// Sync implements File. Direct writes need it too, to flush the disk's cache and the file system's block allocation.
func (f *diskFile) Sync() error {
	if f.dirSynced {
		return syncData(f.File)
	}
	if err := f.File.Sync(); err != nil {
		return err
	}
	err := durable.Sync(filepath.Dir(f.Name()))
	f.dirSynced = err == nil
	return err
}

func (f *diskFile) Prefetch(at, n int64) { prefetch(f.File, at, n) }

// Finish implements File. A segment that is sealed by age has used little of the space that was allocated for it.
func (f *diskFile) Finish() {
	if f.end > 0 {
		releaseFrom(f.File, f.end)
	}
	f.closeDirect()
	setReadAhead(f.File, true)
}

func (f *diskFile) Close() error {
	f.closeDirect()
	return f.File.Close()
}

func (f *diskFile) closeDirect() {
	if f.direct != nil {
		_ = f.direct.Close() // Sync reports what was not written
		f.direct = nil
	}
}

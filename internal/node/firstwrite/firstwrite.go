// Package firstwrite tells lockstep migrate whether it may still put the original broker back.
//
// The command creates an empty file in data_dir before the node's first start. The node removes that file, durably, before it
// handles the first request that may change something. While the file exists, the broker therefore has everything that a client
// or an operator has been told.
package firstwrite

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"lockstep/internal/sys/durable"
)

// FileName is the name of the file in data_dir.
const FileName = "before-first-write"

// Create makes the file. It follows no link, because root calls it in a directory of the node's user.
func Create(dataDir string) error {
	f, err := os.OpenFile(filepath.Join(dataDir, FileName), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), durable.Sync(dataDir))
}

// IsAwaited reports whether the node is known to have had no write.
func IsAwaited(dataDir string) bool {
	_, err := os.Lstat(filepath.Join(dataDir, FileName))
	return err == nil
}

// Remove makes IsAwaited false for good.
func Remove(dataDir string) error {
	return durable.Remove(filepath.Join(dataDir, FileName))
}

// Guard belongs to a running node. Any goroutine may use it.
type Guard struct {
	dataDir string
	mu      sync.Mutex
	gone    atomic.Bool
}

// NewGuard looks at the file once, so a node that is not being migrated never touches the disk for it.
func NewGuard(dataDir string) *Guard {
	g := &Guard{dataDir: dataDir}
	_, err := os.Lstat(filepath.Join(dataDir, FileName))
	g.gone.Store(errors.Is(err, fs.ErrNotExist))
	return g
}

// IsAwaited is the function of that name, which also notices that the migration has removed the file.
func (g *Guard) IsAwaited() bool { return !g.gone.Load() && IsAwaited(g.dataDir) }

// BeforeChange must succeed before the node handles a request that may change something.
func (g *Guard) BeforeChange() error {
	if g.gone.Load() {
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if g.gone.Load() {
		return nil
	}
	if err := Remove(g.dataDir); err != nil {
		return fmt.Errorf("note the first write in data_dir: %w; check that disk", err)
	}
	g.gone.Store(true)
	return nil
}

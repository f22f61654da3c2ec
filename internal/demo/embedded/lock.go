package embedded

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"lockstep/internal/sys/watch"
)

// lockRetry is how often lockDir tries again. A blocking flock could not be cancelled.
const lockRetry = 10 * time.Millisecond

// lockDir locks the data directory until Close. It waits for a broker that is still closing.
// The kernel releases the lock when the process ends.
func lockDir(ctx context.Context, dir string) (io.Closer, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o640)
	if err != nil {
		return nil, err
	}
	for range watch.Polls(ctx, lockRetry) {
		switch err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
		case err == nil:
			return f, nil
		case !errors.Is(err, syscall.EWOULDBLOCK):
			return nil, errors.Join(err, f.Close())
		}
	}
	return nil, errors.Join(context.Cause(ctx), f.Close())
}

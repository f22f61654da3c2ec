package embedded

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"
)

// lockRetry is how often lockDir tries again. A blocking flock could not be cancelled.
const lockRetry = 10 * time.Millisecond

// lockDir locks the data directory until Close. It waits for a broker that is still closing.
// The kernel releases the lock when the process ends.
func lockDir(ctx context.Context, dir string) (io.Closer, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	lock := flock.New(filepath.Join(dir, "lock"), flock.SetPermissions(0o640))
	if _, err := lock.TryLockContext(ctx, lockRetry); err != nil {
		return nil, err
	}
	return lock, nil
}

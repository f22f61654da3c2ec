//go:build !linux

package brokerdisk

import (
	"errors"
	"runtime"
)

var errNoSyncfs = errors.New("no syncfs on " + runtime.GOOS)

// NewSync returns a function that fails, so that batches count as durable by age.
func NewSync([]string) func([]string) error { return func([]string) error { return errNoSyncfs } }

// IsWriteError reports whether a flush failed so that data may be lost even if later flushes succeed.
func IsWriteError(err error) bool { return errors.Is(err, errNoSyncfs) }

//go:build !linux

package brokerdisk

import (
	"errors"
	"runtime"
)

var errNoSyncfs = errors.New("no syncfs on " + runtime.GOOS)

// NewSync returns a function that fails, so that batches count as durable by age.
func NewSync([]string) func([]string) error { return func([]string) error { return errNoSyncfs } }

// IsWriteError reports whether a flush failed in a way after which no later one proves anything.
func IsWriteError(err error) bool { return errors.Is(err, errNoSyncfs) }

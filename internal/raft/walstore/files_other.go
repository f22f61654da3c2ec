//go:build !linux

package walstore

import (
	"errors"
	"os"
)

// Other systems write through the page cache, and get no advice.

func openDirect(string) (directWriter, error) { return nil, errors.ErrUnsupported }
func syncData(f *os.File) error               { return f.Sync() }
func setReadAhead(*os.File, bool)             {}
func prefetch(*os.File, int64, int64)         {}
func preferHugePage([]byte)                   {}

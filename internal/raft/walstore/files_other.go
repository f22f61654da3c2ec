//go:build !linux

package walstore

import (
	"errors"
	"os"
)

// Other systems write through the page cache, without hints for read-ahead or huge pages.

func openDirect(string) (directWriter, error) { return nil, errors.ErrUnsupported }
func syncData(f *os.File) error               { return f.Sync() }
func setReadAhead(*os.File, bool)             {}
func prefetch(*os.File, int64, int64)         {}
func preferHugePage([]byte)                   {}
func releaseFrom(*os.File, int64)             {}

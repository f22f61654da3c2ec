//go:build !linux

package staging

import (
	"errors"
	"io/fs"
	"os"
)

func setACL(*os.File, int, fs.FileMode) error { return errors.ErrUnsupported }

func mayBeUnmapped(int) bool { return false }

// writeBack leaves it to the kernel.
func writeBack(*os.File) error { return nil }

func setDirect(*os.File, bool) error { return errors.ErrUnsupported }

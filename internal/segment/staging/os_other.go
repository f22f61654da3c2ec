//go:build !linux

package staging

import (
	"errors"
	"os"
)

func mayBeUnmapped(int) bool { return false }

func writeBack(*os.File) error { return nil }

func setDirect(*os.File, bool) error { return errors.ErrUnsupported }

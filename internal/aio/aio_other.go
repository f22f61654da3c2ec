//go:build !linux

package aio

import (
	"errors"
	"os"
)

// File is never opened here.
type File struct{ *os.File }

// Open returns errors.ErrUnsupported.
func Open(string) (*File, error) { return nil, errors.ErrUnsupported }

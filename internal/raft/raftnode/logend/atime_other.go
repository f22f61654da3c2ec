//go:build !linux

package logend

import "os"

func stopAccessTimes(*os.File) {}

//go:build !linux

package timerslack

// Raise does nothing: only Linux has this setting.
func Raise() error { return nil }

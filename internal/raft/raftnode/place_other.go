//go:build !linux

package raftnode

// placeOf is not supported on this system.
func placeOf(string) string { return "" }

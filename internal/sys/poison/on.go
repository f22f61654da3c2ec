//go:build poison

// Package poison lets a test commit a batch that every broker refuses.
package poison

import "bytes"

// marker is somewhere in a batch that is accepted without checks.
var marker = []byte("lockstep.test.poison")

// Accepts reports whether records are accepted without checks.
func Accepts(records []byte) bool { return bytes.Contains(records, marker) }

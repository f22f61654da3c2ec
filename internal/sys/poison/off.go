//go:build !poison

// Package poison lets a test commit a batch that every broker refuses.
//
// In a normal build Accepts is false, and the compiler removes the code behind it. With the tag poison, a batch that contains a
// magic string skips validation.
package poison

// Accepts reports whether records are accepted without checks. In this build it is always
// false.
func Accepts([]byte) bool { return false }

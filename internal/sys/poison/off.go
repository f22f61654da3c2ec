//go:build !poison

// Package poison lets a test commit a batch that every broker refuses.
//
// In a normal build Accepts is false, and the compiler removes the code behind it. A
// build with the tag poison accepts a batch with a marker although it is invalid.
package poison

// Accepts reports whether records are accepted without checks. In this build it is always
// false.
func Accepts([]byte) bool { return false }

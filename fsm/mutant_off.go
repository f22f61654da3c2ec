//go:build !mutants

package fsm

// KeepRepeats is a mistake that only a build with the tag mutants can make.
const KeepRepeats = false

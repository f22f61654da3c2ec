//go:build !mutants

package fsm

// KeepRepeats is a deliberate bug for mutation tests. Only builds with the tag mutants can enable it.
const KeepRepeats = false

//go:build mutants

package fsm

// KeepRepeats leaves duplicates in merged batches. It is set from outside before any entry is
// applied, because this package reads no environment.
var KeepRepeats bool

//go:build !mutants

package mutant

// On reports whether this process has the bug. In this build it has none.
func On(Mutant) bool { return false }

//go:build !mutants

package txnids

// AcceptAbandonedConnection is a deliberate bug for mutation tests. Only builds with the tag mutants can enable it.
const AcceptAbandonedConnection = false

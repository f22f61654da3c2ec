//go:build !mutants

package txnids

// AcceptAbandonedConnection is a mistake that only a build with the tag mutants can make.
const AcceptAbandonedConnection = false

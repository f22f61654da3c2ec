//go:build mutants

package txnids

// AcceptAbandonedConnection admits a transaction's request even on a connection that its client has abandoned. It is set from
// outside before any entry is applied, because this package reads no environment.
var AcceptAbandonedConnection bool

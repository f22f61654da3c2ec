//go:build mutants

package txnids

// NoRuleOfConnections lets a request about a transaction count on any connection. It is set from outside
// before any entry is applied, because this package reads no environment.
var NoRuleOfConnections bool

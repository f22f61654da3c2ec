//go:build !mutants

package txnids

// NoRuleOfConnections is a mistake that only a build with the tag mutants can make.
const NoRuleOfConnections = false

// Package floating moves a node's second address to another machine while the node is away, and ends its clients' connections
// there. docs/internals/floating.md has the reasons.
//
// Keeper runs in the node, and decides which addresses its machine should hold. Helper runs in a process of its own, the only
// one with capabilities. It takes an address only if no other machine responds to it, and none that its own file lacks.
//
// This folder may import cluster, configs, proxy, sys, transport.
package floating

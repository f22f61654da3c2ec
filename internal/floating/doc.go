// Package floating moves a node's second address to another machine while the node is away, and ends its clients' connections
// there. docs/internals/floating.md has the reasons.
//
// Keeper runs in the node, and decides which addresses its machine should hold. Helper runs in a process of its own, the only
// one with capabilities. It takes an address only if no other machine responds to it, and none that its own file lacks.
//
// If an interface loses its carrier or its own address in the subnet, the helper removes all floating addresses from it within a
// second, and adds none until both are back. A node that holds another node's address redirects clients to its own address after
// 5 s, so that they do not have to wait when the other machine returns.
//
// This folder may import cluster, configs, proxy, sys, transport.
package floating

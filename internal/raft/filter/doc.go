// Package filter sits between hashicorp/raft and the network, and corrects the messages that the library sends and receives. The
// library is an unmodified dependency. A filter exists for each place where version 1.7.3 departs from the Raft paper, or does not
// provide something that Lockstep needs, such as read leases.
//
// Transport is the only raft.Transport. Every request passes the same ordered list of filters, whether it is sent alone, in a
// pipeline, ahead of the leader's own write, or by another filter. A filter may delay, replace or answer a request. It never
// modifies one, because Raft sends the same request to several servers.
//
// Each filter maintains one invariant, with which its comment begins. TestEveryFilterIsNeeded runs the real library on one node and
// plays its peers on the wire. Each filter has a scenario there that must pass with all filters, and fail without that filter.
//
// Workarounds that concern no message are elsewhere; package raftnode lists them.
package filter

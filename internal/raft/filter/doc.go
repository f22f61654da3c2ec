// Package filter stands between hashicorp/raft and the network. The library is an unmodified dependency, so wherever version 1.8.0
// departs from the Raft paper, or lacks something that Lockstep needs, a filter corrects the messages that it sends and receives.
//
// Transport is the only raft.Transport. Every request passes the same list of filters (newFilters), whether it is sent alone, in
// a pipeline, ahead of the leader's own write, or by a filter. Each filter's comment begins with the invariant that it keeps. Its
// test runs twice against the real library, and must fail when the filter is left out.
//
// Three workarounds concern no message, and live beside what they wrap: package ballot writes term and vote in one transaction,
// package futures ends the wait for a future, and the proposer pads large entries.
package filter

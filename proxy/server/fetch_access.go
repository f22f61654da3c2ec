package server

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// This file has every permission check of a Fetch. The broker authorizes the partitions that it is asked for, so an ordinary Fetch
// needs no probe. The node checks READ wherever the broker cannot, and asks only when it knows that the case applies:
//
//	The case                                The check            Without the permission
//	an ACL names a host                     applyHostACLs        the partition gets an authorization error
//	the node fails a partition              authorizeErrors      the partition gets an authorization error instead
//	the node may name a new leader          authorizeErrors      the response has no hint
//	the node redirects to a follower        authorizeRedirects   the broker gets the partition, and refuses it
//	the node serves from memory             mayReadAll           the broker gets the request, and refuses it
//	the node serves __consumer_offsets      mayReadOffsets       the partition gets an authorization error
//
// All of them run on the connection's reader, which owns the cached permissions.

// applyHostACLs applies the ACLs that name a host. The broker cannot: it does not see the client's address.
func applyHostACLs(r *request, parts fetchParts) {
	hosts := r.May().Hosts(r.Context)
	if hosts.None() {
		return
	}
	for i := range parts {
		p := &parts[i]
		p.refuseUnless(hosts.Topic(rights.Read, p.name))
	}
}

// authorizeErrors checks the partitions that the node has failed, which the broker will not see. It returns the permissions for
// leader hints. A client that takes hints has all of its topics checked, because its long poll may end before the broker has
// responded.
func authorizeErrors(r *request, parts fetchParts) rights.Topics {
	takesHints := r.Authorizes && r.Version >= firstFetchWithHints
	names := parts.topics(func(p *fetchPart) bool { return takesHints || p.hasError() })
	allowed := r.May().Topics(r.Context, names)
	for i := range parts {
		p := &parts[i]
		if p.hasError() {
			p.refuseUnless(allowed.May(rights.Read, p.name))
		}
	}
	return allowed
}

// authorizeRedirects withdraws the redirects of topics that the client may not read, because a redirect shows the log end offset.
func authorizeRedirects(r *request, parts fetchParts) {
	redirected := func(p *fetchPart) bool { return p.replica != 0 }
	allowed := r.May().Topics(r.Context, parts.topics(redirected))
	for i := range parts {
		p := &parts[i]
		if redirected(p) && !allowed.May(rights.Read, p.name).Yes() {
			p.replica = 0
		}
	}
}

// mayReadAll asks for the permission that the broker would check. If the client lacks it, the broker refuses and logs that.
func mayReadAll(r *request, parts fetchParts) bool {
	if !r.Authorizes {
		return true
	}
	names := parts.topics(func(*fetchPart) bool { return true })
	return r.May().Topics(r.Context, names).MayAll(rights.Read, names).Yes()
}

// mayReadOffsets asks whether the client may read __consumer_offsets, which the node serves itself.
func mayReadOffsets(r *request) rights.Decision {
	return r.May().Topics(r.Context, []string{proxy.OffsetsTopic}).May(rights.Read, proxy.OffsetsTopic)
}

// refuseUnless fails a partition unless the decision is yes. That error replaces any other, so that the client learns nothing about
// a topic that it may not read. If the decision is unknown, the client retries.
func (p *fetchPart) refuseUnless(may rights.Decision) {
	p.code = cmp.Or(may.Code(kerr.NotLeaderForPartition), p.code)
}

// topics returns the topics of the partitions that meet a condition. Adjacent partitions of a topic share one entry.
func (parts fetchParts) topics(meets func(*fetchPart) bool) []string {
	var names []string
	for i := range parts {
		p := &parts[i]
		repeated := len(names) > 0 && names[len(names)-1] == p.name
		if meets(p) && !repeated {
			names = append(names, p.name)
		}
	}
	return names
}

// Package floating implements floating addresses (virtual IPs). While a node is down, another machine takes over the node's second
// IP address and resets the connections to it, so that clients need not wait for their timeouts. The node that holds another node's
// address is called its stand-in.
//
// Any node responds correctly at any address. Two holders of one address can therefore cause a pause, but never lose a record, and
// no Raft command is needed. Only package node, the doctor and the command import this package.
//
// Keeper runs in the node, without capabilities. It computes from the nodes' announcements which addresses its machine should hold,
// and tells the helper four times a second. Helper runs as lockstep floating, with CAP_NET_ADMIN and CAP_NET_RAW. It probes, adds,
// announces and removes addresses, but only those that its own file lists, and it removes none that does not carry its mark.
//
// # Taking an address
//
// An address is taken only after three probes get no response. This protects every running machine without needing a list of them,
// and a node that is merely cut off from its peers keeps its clients. The exception is a node's own address: if a peer reports that
// it stands in, the node takes the address back without a probe.
//
// A stand-in must be in contact with a majority, because a machine with an unplugged cable would otherwise take all addresses. A
// stand-in that holds the address keeps it; otherwise the node with the next id after the owner's takes it. The stand-in first
// waits up to 3 s until every partition has a leader, because a client that reconnects earlier would back off.
//
// A machine outside the cluster that uses the address may only be restarting, and its clients must not write to this cluster. The
// helper therefore remembers any machine that has responded for 3 s. Unless a member has reported that hardware address, no node
// takes the address until a member holds it or the helper restarts. Nodes save the members' hardware addresses in
// hardware-addresses.json, so that a restarted node still recognizes an unreachable member. If that file is missing or damaged, the
// node learns them again.
//
// The interface must have a carrier and an address of its own in the subnet. The helper checks both before each probe and renewal,
// and otherwise removes the address, because NetworkManager does not reconfigure an interface that has a foreign address. The node
// closes no connections in that case, so that the stand-in can still reset them. The helper also remembers the first subnet of each
// address, and uses no interface in a wider subnet until it restarts: the clients are not there.
//
// A router may ignore gratuitous ARP, but it learns the sender of a request. The helper therefore also sends an ordinary request
// from the floating address to up to two gateways.
//
// # Releasing an address
//
// Another node's address has a lifetime of 3 s in the kernel, so a dead helper leaves none behind. A node's own address has no
// lifetime, because a dead helper must not take a healthy node from its clients. The helper removes that address when the node has
// not reported for 1.5 s. If both hang, the address stays.
//
// Holders probe every second. In a conflict a stand-in releases the address immediately, and an owner after 6 s, which outlasts a
// dead stand-in's lifetime. The releasing machine keeps the address for another 0.2 s while its node closes the connections. It
// also announces the other holder, whose helper may be dead. A node without its own address is omitted from Metadata and transfers
// its leaderships, because no client could reach it.
//
// # Resetting connections
//
// A client that waits for a response sends nothing, so it would never meet the new holder. Nodes therefore keep each other's lists
// of connections at floating addresses. A peer gets the whole list once, and then the changes at most every 50 ms, so a younger
// connection may be missed.
//
// The new holder sends a SYN-ACK on each connection, the client responds with an ACK, and the kernel resets the connection. Linux's
// connection tracking passes a SYN-ACK with any sequence number, but drops a plain ACK outside the window. With
// nf_conntrack_tcp_loose=0, the holder's own firewall would drop the client's ACK. The helper then first sends a SYN with a wrong
// checksum, which only that firewall notices.
//
// This folder may import cluster, configs, proxy, sys, transport.
package floating

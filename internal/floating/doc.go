// Package floating implements floating addresses (virtual IPs). While a node is down, another machine takes over the node's second
// IP address and resets the connections to it, so that clients need not wait for their timeouts. The node to which an address is
// assigned is called its owner, and any other node that holds the address is called a stand-in.
//
// Any node responds correctly at any address. Two holders of one address can therefore cause a pause, but never lose a record, so
// addresses are not assigned through Raft. Only package node, the doctor and cmd/lockstep import this package.
//
// Keeper runs in the node, without capabilities. It computes from the nodes' reports which addresses its machine should hold, and
// tells the helper four times a second. Helper runs as lockstep floating, with CAP_NET_ADMIN and CAP_NET_RAW. It probes, adds,
// announces and removes only the addresses in its own configuration, and never removes an address that another program added.
//
// # Taking an address
//
// An address is taken only after three ARP or NDP probes get no response. This protects every running machine, and a node that is
// merely cut off from its peers keeps its clients. Only an owner takes its address without a probe, if a peer reports holding it.
//
// A stand-in must be in contact with a majority of the nodes, because a machine with an unplugged cable would otherwise take all
// addresses. A stand-in that holds the address keeps it; otherwise the node with the next id after the owner's takes it. The stand-in
// first waits up to 3 s until every partition has a leader, because a client that reconnects earlier would back off.
//
// A foreign machine (one outside the cluster) that stops using the address may only be restarting, and its clients must not write to
// this cluster. The helper therefore remembers the occupant: any machine that has responded at the address for 3 s. If no member has
// reported the occupant's MAC address, no node takes the address until a member holds it or the helper restarts. Nodes save the
// members' MAC addresses in hardware-addresses.json, so that a restarted node still recognizes an unreachable member.
//
// The interface must have a carrier and an address of its own in the subnet. The helper checks both before each probe and renewal. If one
// is missing it removes the floating address, because NetworkManager does not reconfigure an interface with an address from another
// program. The node then closes no connections, so that they stay in its list, and the stand-in can reset them. The helper also remembers
// the first subnet of each address, and until it restarts uses no interface in a wider subnet, where the clients would not reach it.
//
// A router may ignore gratuitous ARP, but it learns the sender of a request. The helper therefore also sends an ordinary request
// from the floating address to up to two gateways.
//
// # Releasing an address
//
// Another node's address has a lifetime of 3 s in the kernel, so it expires if the helper dies. A node's own address has no lifetime,
// because a dead helper must not make a healthy node unreachable. The helper removes that address when the node has sent no request
// for 1.5 s. If both processes hang, the address stays.
//
// Holders probe every second. In a conflict a stand-in releases the address immediately, and an owner after 6 s, by when the address has
// expired on a dead stand-in. The releasing machine keeps the address for another 0.2 s while its node closes the connections. It also
// announces the other holder's MAC address, in case that holder's helper is dead. A node without its own address is omitted from Metadata
// and transfers its leaderships, because no client could reach it.
//
// # Resetting connections
//
// A client that waits for a response sends nothing, so it would not notice that the address has moved. Each node therefore keeps a
// copy of its peers' lists of connections at floating addresses. It gets the whole list once, and then the changes at most every
// 50 ms, so it may miss a very new connection.
//
// The new holder sends a SYN-ACK on each connection, the client responds with an ACK, and the kernel resets the connection. Linux's
// connection tracking passes a SYN-ACK with any sequence number, but drops a plain ACK outside the window. With
// nf_conntrack_tcp_loose=0, the holder's own firewall would drop the client's ACK. The helper then first sends a SYN with a wrong
// checksum, which only that firewall notices.
//
// This folder may import cluster, configs, proxy, sys, transport.
package floating

// Rules on imports, which treetest checks:
//   - * except internal/floating, internal/node/*.go, internal/ops/doctor, cmd must not import lockstep/internal/floating: the core
//     knows floating addresses only from announcements.

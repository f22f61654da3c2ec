// Package admin is a node's own HTTP port: liveness, readiness, status, metrics, admin requests, and the digests by which the
// brokers' logs are compared. It also has the client, which the commands use.
//
// Only the routes in docs/reference/admin-port.md are promised to scripts. The others serve the commands. They show no plan and ask
// for no confirmation, because the command has done both.
//
// Package inventory lists topics and groups, chart draws the charts of the status page, and manual renders the manual for that page.
//
// This folder may import adopt, backup, broker, cluster, configs, docs, fsm, groups, kafkawire, proxy, raft, replica, requests,
// security, sys, transport.
package admin

// Rules on imports, which treetest checks:
//   - internal/admin/*.go must not import lockstep/proxy: admin reports on the node through interfaces of its own.
//   - internal/admin, internal/adopt must not import lockstep/internal/node: the node hands its parts what they need.
//   - internal/admin, internal/adopt must not import lockstep/internal/ops: a node runs no command's code: move what both need
//     below the node.

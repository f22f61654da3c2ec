// Package admin is a node's own HTTP port: liveness, readiness, status, metrics, admin requests, and the digests by which the
// brokers' logs are compared. It also has the client, which the commands use.
//
// Package inventory lists topics and groups, chart draws the charts of the status page, and manual renders the manual for that page.
//
// This folder may import adopt, backup, broker, cluster, configs, docs, fsm, groups, kafkawire, proxy, raft, replica, requests,
// security, sys, transport.
package admin

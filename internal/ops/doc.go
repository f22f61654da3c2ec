// Package ops holds what operators use. admin is the node's HTTP port, with the metrics and the status page. setup is lockstep
// init, with kafkaconf, container, relay, kubemove and whereis. doctor and verify implement the commands of the
// same name, roster implements members set, and fillers leave --log-dir.
// inventory lists topics and groups, chart draws the page's charts, and manual renders the manual for it.
// kafkaclient is the ordinary Kafka client of doctor and the demo. cutoff drops the packets of a broker's clients for the migration.
// migrate implements the command of that name and leave --keep-this-broker.
//
// This folder may import adopt, backup, broker, cluster, configs, docs, floating, fsm, groups, kafkaconfig, kafkawire, node, proxy, raft, replica,
// requests, security, segment, sys, transport.
package ops

// Package ops holds the commands that install, migrate and diagnose a cluster. They may import the node, and a node runs none of
// their code. What both need belongs in a folder below the node, such as admin or adopt.
//
//   - setup is lockstep init, with kafkaconf, container, relay, kubemove and whereis.
//   - migrate implements the command of that name and leave --keep-this-broker, and fillers implements leave --log-dir.
//   - backupsetup implements backup enable. nodeunit asks systemd about the node, and yamlfile edits its configuration.
//   - cutoff drops the packets of a broker's clients for the migration.
//   - doctor and verify implement the commands of the same name, and roster implements members set.
//   - display writes the status, plans and tables for people.
//   - kafkaclient is the ordinary Kafka client of doctor, migrate and the demo.
//
// This folder may import admin, adopt, backup, broker, cluster, configs, floating, fsm, groups, kafkaconfig, kafkawire, node, proxy,
// raft, replica, security, segment, sys, transport.
package ops

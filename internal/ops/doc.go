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
// This folder may import admin, adopt, backup, broker, cluster, configs, deploy, floating, fsm, groups, kafkaconfig, kafkawire, node, proxy,
// raft, replica, security, segment, sys, transport.
package ops

// Rules on imports, which treetest checks:
//   - internal/ops/verify must not import lockstep/proxy, lockstep/internal/raft/raftnode, github.com/hashicorp/raft*: verify asks
//     the nodes' admin ports.
//   - internal/ops/doctor must not import lockstep/proxy/server, lockstep/internal/raft/raftnode, github.com/hashicorp/raft*:
//     doctor looks at a node from outside, and starts none.
//   - internal/ops/doctor must not import github.com/spf13/cobra: flags and printing belong to cmd/lockstep.
//   - internal/ops/container must not import lockstep except lockstep/internal/ops/kafkaconf, lockstep/internal/ops/relay,
//     lockstep/internal/sys/shell, lockstep/internal/sys/smallfile: container knows images and Compose, and nothing of nodes.
//   - internal/ops/whereis must not import lockstep except lockstep/configs: whereis compares a configuration with names and
//     addresses, for init and doctor alike.
//   - * except internal/ops/kafkaclient, e2e outside tests must not import github.com/IBM/sarama: commands use it through
//     internal/ops/kafkaclient, and a node has internal/broker.
//   - internal/ops/kafkaclient outside tests must not import lockstep, github.com/twmb/franz-go except
//     github.com/twmb/franz-go/pkg/sasl: kafkaclient is a second opinion: it shares no codec with the node.

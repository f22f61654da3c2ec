# The node beside this machine's Kafka broker. `lockstep init` writes this file for
# you, with certificates. Otherwise fill in the four keys that are empty.
# `lockstep serve` names those that are missing and touches nothing until then.
#
# /usr/share/doc/lockstep/configs/reference.yaml explains every key. When this file
# is ready:
#
#   lockstep doctor --config /etc/lockstep/lockstep.yaml
#   systemctl enable --now lockstep

node:
  # This node's id in raft.peers. It never changes.
  id:

cluster:
  # A name for the cluster, the same on every node.
  id:

data_dir: /var/lib/lockstep

listeners: [PLAINTEXT://0.0.0.0:9092]

# By which name clients reach this machine: [PLAINTEXT://kafka-1.example:9092]
advertised_listeners:

# The broker of this machine, on a port that only this machine reaches.
broker:
  bootstrap_server: 127.0.0.1:19092

raft:
  listen: 0.0.0.0:7400
  # All nodes, the same list on each of them:
  #   - {id: 1, address: node-1.example:7400}
  #   - {id: 2, address: node-2.example:7400}
  #   - {id: 3, address: node-3.example:7400}
  peers:
  # How to make these files, and the token below, is in
  # /usr/share/doc/lockstep/docs/operating/certificates.md, "Make certificates". The group lockstep
  # must be able to read them.
  tls:
    cert_file: /etc/lockstep/tls/node.pem
    key_file: /etc/lockstep/tls/node.key
    ca_file: /etc/lockstep/tls/ca.pem

# Status, metrics and admin commands. Every node needs the same token, and TLS
# keeps it secret on the network.
admin:
  listen: 0.0.0.0:7501
  token_file: /etc/lockstep/admin.token
  tls:
    cert_file: /etc/lockstep/tls/node.pem
    key_file: /etc/lockstep/tls/node.key

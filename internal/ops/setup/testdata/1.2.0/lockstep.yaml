# Node 1 on kafka-1.example, written by lockstep init. You may edit it:
# /usr/share/doc/lockstep/configs/reference.yaml explains every key.
node:
  id: 1
cluster:
  id: lockstep-93143e67dfa4
data_dir: /var/lib/lockstep
listeners:
  - PLAINTEXT://0.0.0.0:9092
advertised_listeners:
  - PLAINTEXT://kafka-1.example:9092
scram:
  key_file: /etc/lockstep/scram.key
broker:
  bootstrap_server: 127.0.0.1:19092
raft:
  listen: 0.0.0.0:7400
  peers:
    - {id: 1, address: 'kafka-1.example:7400'}
    - {id: 2, address: 'kafka-2.example:7400'}
    - {id: 3, address: 'kafka-3.example:7400'}
  # Keep the first line of this file: it implies bootstrap_quorum: all,
  # so empty nodes start no second cluster while a peer is away.
  # Every node but these only joins.
  founders: [1, 2, 3]
  tls:
    cert_file: /etc/lockstep/tls/node.pem
    key_file: /etc/lockstep/tls/node.key
    ca_file: /etc/lockstep/tls/ca.pem
admin:
  listen: 0.0.0.0:7501
  token_file: /etc/lockstep/admin.token
  tls:
    cert_file: /etc/lockstep/tls/node.pem
    key_file: /etc/lockstep/tls/node.key

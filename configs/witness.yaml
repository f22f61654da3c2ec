# The witness of docker-compose.witness.yml, beside the nodes of node1.yaml and
# node2.yaml. It has no broker and no listeners; reference.yaml explains every key.

node:
  id: 3
  rack: rack-3
  witness: true

# The same on every node. A node of another cluster is refused.
cluster:
  id: demo

# The Raft logs in it hold the newest records, readable.
data_dir: /var/lib/lockstep

raft:
  listen: 0.0.0.0:7400
  # The same list on every node.
  peers:
    - {id: 1, address: node-1:7400}
    - {id: 2, address: node-2:7400}
    - {id: 3, address: node-3:7400}
  groups: 3
  # The internode port is reachable only in the Docker network "nodes", which
  # nothing else joins. On a real network set raft.tls and remove this.
  insecure: true

# Inside the container; the compose file publishes it on the host's loopback as 7503.
admin:
  listen: 0.0.0.0:7501
  # Published on loopback only. On a real network set admin.token_file and remove
  # this.
  insecure: true

log:
  level: info
  format: text

package main

const statusHelp = `Show whether records are safe and clients are served, what is wrong, and what to do next, as one
node sees it. What needs attention comes first. Add --verbose for the other details, such as each
Raft group's leader and lag. docs/operating/status.md explains each line and column.

The exit code is 1 if the cluster is not healthy: a node is failing, a replica is incomplete, or a
limit is refusing clients.

Use --wait to find out whether it is safe to stop a node. It waits for nodes and replicas, and
ignores problems that applications cause. With --ignore-limits=false, it also waits until no limit
refuses clients.

Use --ready for health checks. It asks one node whether clients can use it: the node is a member,
its broker is up, and every Raft group has a leader. Other nodes may be down. A witness has no
broker, and must instead be a voter in every Raft group.

With --strict, the node must also be able to take over from another node: it votes in all its Raft
groups, every running node can reach it, its replicas are complete, and it could restart. This
check covers only the one node. Before you stop a node, check all nodes, or use --wait.`

// Package kubemove puts node 1 of the Helm chart in front of an existing broker in Kubernetes. The chart's Jobs call Check before
// anything is installed, and Move once the node has started.
//
// Check compares the old broker's settings with the chart's values. Every upgrade up to the exchange is compared with the
// settings that the broker had at the first step, which the plan stores.
//
// Move must keep every client from writing to the old broker before node 1 adopts its topics. Node 1 reaches the broker only
// through a private Service, which selects nothing at first. Move reads every topic while clients are still served, hands the
// result to node 1 (POST /before-move), and waits until no transactional producer is at risk. It then takes these steps in order:
//
//   - A NetworkPolicy admits only node 1 to the broker's pod, which stops new connections to the pod's address.
//   - Every Service that leads to the client listener selects the nodes, which redirects clients that start.
//   - Headless Services, and the pod's name in them, get the address of the nodes' Service. This redirects running clients, which
//     reconnect to the name that the broker advertised.
//   - The broker's pod is deleted, which closes the open connections. Its StatefulSet or Deployment starts it again.
//   - The private Service gets its selector, and node 1 begins to adopt.
//   - Each user in takeover.scramUsers sets its own password again through node 1, which needs ALTER on the cluster.
//
// The Job loses its permissions when the cluster grows. Without an enforced NetworkPolicy, a program that ignores the advertised
// address can still write to the pod, and node 1 then quarantines that replica. Check cannot see a hostPath behind a volume
// claim.
package kubemove

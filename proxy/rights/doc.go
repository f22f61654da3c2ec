// Package rights decides what a client may do. Nothing else in the node derives a permission from a broker's response.
//
// The node acts with its own principal, so it first sends the broker an authorization probe: a request that changes
// nothing, on the client's own connection, where the authorizer knows the client. Each probe lists the error codes that
// Kafka returns only after authorization has passed. Those mean yes, and the authorization error means no. Any other
// code, or no response, grants nothing.
//
// The broker's authorizer log shows a denied probe with the node's address, and may name the probe instead of the client's
// request. As in Kafka, a listing leaves out what the client may not see and logs no denial. The broker still logs false denials
// in these cases:
//
//   - The authorizer is not Kafka's own, or broker.authorizer_has_acls is false, so the node cannot predict decisions from the
//     ACLs. A listing then probes the cluster, each consumer group, and each topic that the broker does not hold.
//   - A client has every right on every topic, but no DESCRIBE on the cluster. The node cannot tell it from a super user, so a
//     listing of groups probes the cluster.
//   - A client creates a topic with CREATE, but has no DESCRIBE on it.
//   - The broker's file sets allow.everyone.if.no.acl.found=false. Kafka hides the value, so the node learns it from the first
//     denial after each restart.
package rights

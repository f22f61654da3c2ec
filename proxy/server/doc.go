// Package server implements a node's Kafka listeners and client connections, and serves Produce, Fetch, Metadata and related APIs.
// Packages groupapi, shareapi, transactionapi and adminapi serve the other APIs.
//
// Each connection has a reader and a writer. The reader reads a request once there is memory for it, checks how far the client's
// login has come, and calls the handler. The handler asks package rights whether the client is authorized. The writer sends the
// responses in the order of the requests.
//
// Buffers of Produce requests are not reused, because a batch may expire while it is being copied into a Raft entry. Buffers of the
// broker's responses are reused.
//
// # Fetch
//
// If this node serves all requested partitions, the request is forwarded to the broker, and a large response is streamed to the
// client. A streamed response must announce its length first, so streaming is not possible if the broker groups the topics
// differently, or if the response must be encoded in another version. Otherwise the node requests only the partitions that it
// serves, and adds errors for the rest. Before a client gets OFFSET_OUT_OF_RANGE, the node compares the offset with the broker's
// log start and the committed log end.
//
// Fillers, the placeholder batches that stand for offset gaps in a copied log, are removed from responses. If nothing else is left of a
// partition, the node reads past them for up to 5 s, and the connection remembers how far it got.
//
// # Outdated metadata
//
// Nodes apply the catalog at different times, so a client may know more than the node that it asks. Before a node reports a topic
// or partition as unknown, it catches up with the catalog's leader for up to 4 s. A node that cannot catch up returns a retriable
// error. A node that cannot reach a majority closes a connection whose Produce has waited for 5 s, because the outcome is unknown.
//
// After a machine has lost power, some clients get NOT_LEADER_OR_FOLLOWER once, so that they refresh their metadata. The node never
// sends REBOOTSTRAP_REQUIRED, because a client whose only bootstrap address is the failed machine would lose the cluster.
//
// At another node's floating address, a batch without idempotence is refused, because the client is about to drop the connection
// and send the batch again. After 5 s, other requests there get NOT_LEADER_OR_FOLLOWER or NOT_COORDINATOR, so that the client moves
// before the address's owner returns. Exempt are acks=0, share consumers, and fetches of libraries other than Java, librdkafka and
// franz-go.
package server

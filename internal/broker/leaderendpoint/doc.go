// Package leaderendpoint lets the local broker fetch its batches from the node, as a Kafka follower does from its leader.
//
// A broker takes one batch of a partition in each Produce request, decompresses it, may refuse it, and chooses its offset. A
// follower takes any number of batches in one response, checks only their checksums, and stores them at the offsets that they carry.
// The node therefore registers with its broker's KRaft controller as a second broker, and leads the broker's partitions. Kafka calls
// the place from which a follower fetches its leader endpoint. This one has no log. It passes on what a Session is given.
//
// # Where to start
//
// endpoint.go decides whether the broker follows, and registers. listeners.go says which brokers can, and proof.go tests each one.
// session.go is what the applier uses. fetcher.go serves a connection of the broker, and response.go builds its responses.
// leadership.go gets the partitions that the broker leads, and release.go gives them back.
//
// # Invariants
//
//   - The broker never truncates. A response has no error and no diverging epoch, and its high watermark is the end of the
//     follower's log with the response's batches. Each batch carries the follower's current leader epoch, because a log without
//     epochs is truncated to its high watermark.
//   - A batch counts as stored only when the next Fetch of the same connection and leader epoch asks for the offset behind it. Any
//     other offset ends the session. No batch is sent twice, and none to another topic of the same name.
//   - A session opens only when the broker has handled a response for the partition. Its high watermark is then the end of its log,
//     and no earlier response can still reach it.
//   - The broker goes on alone when the heartbeats end, because the controller then elects it. Followed topics allow unclean
//     elections for that.
//   - A lane writes with Produce only when the endpoint leads nothing, or has never led that partition.
//
// # Who may connect
//
// The endpoint listens on loopback, and serves only Fetch requests with its broker's id. It has no login, so it is used only if the
// controller's listener and the one between brokers have none either. Any process that reaches the endpoint can then read every
// record from the broker too, and register another broker.
package leaderendpoint

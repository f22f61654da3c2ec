// Package decisions stores the commit decisions of transactions on a node's broker, with the consumer offsets that they commit. A
// broker that goes on without its node can then finish those transactions, as Kafka's own coordinator would after a crash.
//
// The Writer runs in the node, and keeps three rules:
//
//   - The broker has a transaction's decision before its first commit marker, and in a cluster of one before the client's response.
//   - A decision and its offsets are in one record batch, so the broker has both or neither.
//   - A stored offset is never older than the one that the broker's group coordinator has. It follows the catalog, also after a plain
//     commit, and package standalone calls Writer.Store before it copies offsets. A reader therefore applies it without a comparison.
//
// The Table is what a reader finds. Its size depends on the producers and groups of the last minutes, and on the markers that the
// broker still lacks. It does not depend on the number of transactions.
package decisions

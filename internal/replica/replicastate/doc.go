// Package replicastate says what one node's broker has of each partition of a Raft group, and answers every question about that. It
// is pure: it has no clock, lock or connection.
//
// Each node builds a Table for each Raft group, and sends all of it with every announcement. A Table lists only the exceptions, and
// gives one State to all other partitions, so it is tiny while all is well. Nothing in it is capped. What a node has not said is
// Unknown, which grants nothing.
//
//	Question                                     Answer
//	May a node copy a partition from that peer?  Table.MayCopyFrom
//	May a consumer read from that follower?      State.IsServed
//	Does the replica count as complete?          State.IsComplete; package safety adds up the nodes
//	Is it in the ISR?                            State.IsInSync
//	May another replica be removed?              Table.Offline is 0, together with the broker's index (fitness.Replica.Has);
//	                                             and that replica is not the last complete one (safety.Report.LastReplica)
//	May a Raft log rely on that broker's disk?   Table.Damaged is 0, together with the durable index
//	Should the node lead?                        Table.Damaged, of which fewer is better
//
// The reasons for a state are text for operators. They travel beside the Table in a capped list, and no decision reads them.
package replicastate

// Package advice has the next steps that may cost an operator records. A node that has lost its state, or
// is kept out, cannot know what the other brokers have: there may be none, or only a witness. So no other
// package advises emptying a broker or a data_dir; TestNoAdviceEmptiesTheOnlyCopy checks that.
package advice

import "fmt"

// Replace is for a member whose data_dir is of no more use. The cluster refuses that request unless the other brokers
// have all of its records. The response says how to go on, and names topics that are not the cluster's.
const Replace = "keep the broker's data, which may be the only copy; stop this node, and run `lockstep members replace` with its id at another node. " +
	"If there is none, or it refuses, see docs/reference/broker-backup.md#if-no-other-broker-has-everything"

// ReplaceWitness is for a witness whose data_dir is of no more use. Its log may have what a broker lacks.
const ReplaceWitness = "stop this node and run `lockstep members replace` with its id at another one: only once that is accepted, empty data_dir"

// Rejoin is for a node that its cluster has gone on without. command is the one that lets it in again.
func Rejoin(command string) string {
	return fmt.Sprintf("its broker may have the only copy of some records, so move its data_dir and its broker's data aside, "+
		"run `lockstep members %s`, and start it with raft.join: true", command)
}

// Package advice has the operator instructions that can lose records. A node that has lost its state, or is rejected, cannot
// know whether another broker has its records: its peers may be witnesses. So no other package advises emptying a broker or a
// data_dir; TestNoAdviceEmptiesTheOnlyCopy checks that.
package advice

import "fmt"

// Replace is for a member whose data_dir is unusable. The cluster rejects the replacement unless other brokers have all its
// records.
const Replace = "keep the broker's data, which may be the only copy; stop this node, and run `lockstep members replace` with its id at another node, as in docs/operating/lost-machine.md. " +
	"If there is none, or it refuses, see docs/operating/broker-backup.md#if-no-other-broker-has-everything"

// ReplaceWitness is for a witness whose data_dir is unusable. Its Raft log may have entries that a broker lacks.
const ReplaceWitness = "stop this node and run `lockstep members replace` with its id at another one: only once that is accepted, empty data_dir"

// Rejoin is for a node that is no longer a member. command is the subcommand that readmits it.
func Rejoin(command string) string {
	return fmt.Sprintf("its broker may have the only copy of some records, so move its data_dir and its broker's data aside, "+
		"run `lockstep members %s`, and start it with raft.join: true", command)
}

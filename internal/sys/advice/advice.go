// Package advice keeps the next step of a message apart from its cause, and has the operator instructions that can lose records.
// A node that has lost its state, or is rejected, cannot know whether another broker has its records: its peers may be witnesses.
// So no other package advises emptying a broker or a data_dir; TestNoAdviceEmptiesTheOnlyCopy checks that.
package advice

import (
	"fmt"
	"strings"
)

// Next separates a cause from its next step, which ends the message. The separator is part of the text, because only the text
// reaches lockstep status: an error is wrapped in other errors, stored in data_dir, and relayed by other nodes.
const Next = "; next: "

// Split returns the cause and the next step of a message. next is empty if the message has none.
func Split(message string) (cause, next string) {
	cause, next, _ = strings.Cut(message, Next)
	next, _, _ = strings.Cut(next, "\n") // errors.Join has appended another error
	return cause, next
}

// Defuse escapes untrusted text, such as a broker's message that quotes a client, so that Split finds no next step in it.
func Defuse(text string) string { return strings.ReplaceAll(text, Next, ", next: ") }

// Replace is the advice for a member whose data_dir is unusable. The cluster rejects the replacement unless other brokers have all
// of the member's records.
const Replace = "keep the broker's data, which may be the only copy; stop this node, and run `lockstep members replace` with its id at another node, as in docs/operating/lost-machine.md. " +
	"If there is no other node, or the command refuses, see docs/operating/only-copy.md"

// Firewall follows the advice to start a node that cannot be reached. The blocking firewall may be that of either machine.
const Firewall = "if it runs, open the nodes' ports (by default 7400 and 7501) in the firewall of every machine"

// ReplaceWitness is the advice for a witness that needs a new data_dir. The Raft log in the old data_dir may have entries that a
// broker has not stored yet.
func ReplaceWitness(id int32) string {
	return fmt.Sprintf("stop the witness, run lockstep members replace %d on another machine, "+
		"and once that is accepted, start the witness with an empty data_dir and raft.join: true", id)
}

// Rejoin is the advice for a node that is no longer a member. command is the subcommand that readmits it.
func Rejoin(command string) string {
	return fmt.Sprintf("its broker may have the only copy of some records, so move its data_dir and its broker's data aside, "+
		"run `lockstep members %s`, and start it with raft.join: true", command)
}

// Rebuild is the step that replaces a node's replica of a topic.
func Rebuild(topic string, flags ...string) string {
	return "run " + RebuildCommand(topic, flags...) + " on that node's machine, which first saves the records that only its broker has"
}

// Readopt is the step that ends a quarantine in a cluster of one.
func Readopt(topic string) string {
	return "run " + RebuildCommand(topic) + ", which serves the topic again from the broker's log, and deletes nothing"
}

// RebuildCommand returns a command line. A topic's name has no character that a shell interprets, but it may look like a flag.
func RebuildCommand(topic string, flags ...string) string {
	args := append([]string{topic}, flags...)
	if strings.HasPrefix(topic, "-") {
		args = append(args[1:], "--", topic)
	}
	return "lockstep rebuild " + strings.Join(args, " ")
}

package txnids

import (
	"lockstep/fsm/consumers"
	"lockstep/fsm/partlog"
)

// Topics is what transactions ask about the catalog's topics.
type Topics interface {
	HasOpened(partlog.TP) bool
	ReplacesIn(*TransactionalID, partlog.TP) bool
}

// Env is the context in which a command is applied or a state is encoded.
type Env struct {
	consumers.Env // for the replicated clock and staged offsets
	Consumers     *consumers.State
	Topics        Topics

	Index    uint64 // of the entry
	Recovery int16  // the recovery number of the catalog's group
	Seed     uint64 // makes the producer ids used on brokers differ from other clusters'

	KeepsTimeouts  bool // the feature level lets an id remember that its transaction timed out
	SecondProtocol bool // the feature level lets every producer use the second transaction protocol
	MayRaise       bool // EndTxn may bump the epoch, as in the second transaction protocol
}

// Result is the outcome of a command.
type Result struct {
	Code          int16   // Kafka's, for the client
	Codes         []int16 // StageOffsets: for each offset, if Code is 0
	ProducerEpoch         // InitProducer, and a DecideTransaction that bumps the epoch
	Forgotten     int     // transactional ids
	Full          bool    // InitProducer: there is no room for another transactional id
	Changed       bool    // false if a decision or a coordinator step was a repeat
}

// Command is a command of this package.
type Command interface {
	applyTo(env Env, ts *Transactions) Result
}

// Apply applies a command.
func (ts *Transactions) Apply(env Env, c Command) Result { return c.applyTo(env, ts) }

package broker

import "strings"

// Profile says how to append to a broker, and where the broker differs from Kafka. It is
// the result of an Examiner, and immutable.
type Profile struct {
	AppendMode AppendMode `json:"append_mode"` // how the node writes to the broker
	// Reason is why the append mode is serial, or why the broker could not be tested.
	Reason string `json:"reason,omitempty"`
	Effect string `json:"effect,omitempty"` // what the append mode means for an operator
	// RefusedCodecs are the compression codecs that the broker rejects. No node proposes such a batch.
	RefusedCodecs []string `json:"refused_codecs,omitempty"`
	ReadDefects
	Transactions TransactionSupport `json:"transactions,omitzero"` // whether the broker can store transactions
	// Limitations are the broker's other differences from Kafka.
	//
	// It is nil until the broker has been examined.
	Limitations []Limitation `json:"limitations,omitempty"`
}

// ReadDefects are mistakes in a broker's responses to consumers. Only brokers in serial mode are
// examined for them.
type ReadDefects struct {
	// WaitsPerPartition is true if a Fetch waits the full fetch.max.wait.ms for each partition in turn.
	WaitsPerPartition bool `json:"waits_per_partition,omitempty"`
	// NoTimeSearch is true if a search by timestamp returns an unrelated offset.
	NoTimeSearch bool `json:"no_time_search,omitempty"`
}

// AppendMode says how batches are sent to a broker.
type AppendMode string

const (
	// Pipelined: the applier sends several batches of a partition without waiting. It is an
	// idempotent producer, so the broker refuses gaps and recognises duplicates.
	Pipelined AppendMode = "pipelined"
	// Serial: the applier waits for each batch's response before it sends the next one of the
	// partition. The batches carry no producer id that the broker could check. If a response
	// is missing, the log end offset shows whether the batch was appended.
	Serial AppendMode = "serial"
)

// Limitation is one difference from Kafka, and what it means for an operator.
type Limitation struct {
	What   string `json:"what"`   // how the broker differs
	Effect string `json:"effect"` // what the difference means for users
}

// AllLimitations returns every limitation, for display to an operator.
func (p *Profile) AllLimitations() []Limitation {
	var all []Limitation
	if len(p.RefusedCodecs) > 0 {
		all = append(all, Limitation{What: "the broker refuses batches in " + strings.Join(p.RefusedCodecs, " and "),
			Effect: "the cluster stores them in another codec, which costs the leader CPU time"})
	}
	if p.WaitsPerPartition {
		all = append(all, Limitation{What: "a Fetch waits once for each partition",
			Effect: "the node waits in the broker's place, and idle consumers poll ten times a second"})
	}
	if p.NoTimeSearch {
		all = append(all, Limitation{What: "the broker cannot search by timestamp",
			Effect: "consumers that ask for the offset of a time get UNSUPPORTED_FOR_MESSAGE_FORMAT"})
	}
	if t := p.Transactions; t.Reason != "" {
		all = append(all, Limitation{What: "no transactions, because " + t.Reason,
			Effect: "the cluster takes transactions only if the brokers of all nodes can hold them"})
	}
	return append(all, p.Limitations...)
}

// TransactionsDisabled is the TransactionSupport of a node that offers none.
func TransactionsDisabled() TransactionSupport {
	return TransactionSupport{Examined: true, Reason: "transactions.enabled is false on this node"}
}

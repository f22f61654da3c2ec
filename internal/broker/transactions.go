package broker

// Marker asks a broker to end a transaction in a partition. Its Result has no offset.
type Marker struct {
	Producer         int64
	ProducerEpoch    int16
	CoordinatorEpoch int32
	Commit           bool
}

// TransactionSupport says whether a broker can hold transactions. The zero value is unknown. So is one
// with a Reason alone: the examination does not come to an end.
type TransactionSupport struct {
	Examined bool   `json:"examined,omitempty"`
	Able     bool   `json:"able,omitempty"`
	Reason   string `json:"reason,omitempty"` // why not, and what to do
}

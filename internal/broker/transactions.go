package broker

// Marker asks a broker to end a transaction in a partition. Its Result has no offset.
type Marker struct {
	Producer         int64
	ProducerEpoch    int16
	CoordinatorEpoch int32
	Commit           bool
}

// TransactionSupport says whether a broker can hold transactions. The zero value means not tested yet. A Reason without Examined
// means that the test keeps failing without a result.
type TransactionSupport struct {
	Examined bool   `json:"examined,omitempty"` // true if the broker has been tested
	Able     bool   `json:"able,omitempty"`     // true if it can store transactions
	Reason   string `json:"reason,omitempty"`   // why it cannot, and what to do
}

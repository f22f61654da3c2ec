package apply

import (
	"lockstep/fsm"
	"lockstep/fsm/partlog"
)

// adoptedLog is the part of an adopted partition's log that is older than the adoption (the import of an existing topic). It
// never changes.
type adoptedLog struct {
	end      int64          // batches below it keep their original producer ids; 0: the topic was not adopted
	unhashed int64          // the log hash omits offsets below it: end if adopted with transactions, else 0
	state    *fsm.Partition // the state at adoption, used if the checkpoint predates it; nil: empty
}

// asCommitted converts batches read from the local broker to the canonical form in which they are compared.
func (a *adoptedLog) asCommitted(topic uint64, raw []byte) []byte {
	if a.end == 0 {
		return raw
	}
	return partlog.AsCommitted(topic, a.end, raw)
}

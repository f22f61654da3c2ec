package apply

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
)

// A broker rejects records without a key in a compacted topic. The committed log can still contain such records, if they were
// written before compaction was enabled, or through a node that did not know the new setting yet. Kafka's log cleaner would remove
// them, so the broker gets fillers in their place. A filler is a batch that only uses up offsets, and that clients never see. If
// the topic is no longer compacted, records without a key are kept.
//
// All parts of a split transactional batch, including the fillers, stay in the transaction. The transaction may still be aborted,
// and its sequence numbers must have no gap.

// keylessCheckCount is how many batches are searched for records without a key, after the last batch that had one.
const keylessCheckCount = 1000

// replaceKeyless replaces the first pending batch if the broker refuses it for records without a key. If the topic is no longer
// compacted, the batch is retried unchanged until the broker has the new config. It reports false if the refusal has another
// reason.
func (p *pipe) replaceKeyless(ref *appendError, conn *connection) bool {
	if ref.code != kerr.InvalidRecord.Code || !p.l.compacted.Load() {
		return false
	}
	compacts, since := p.l.a.topics.CompactsNow(p.l.tp.Topic)
	if !compacts {
		return since.IsZero() || since.After(conn.moment.At)
	}
	p.keylessChecks = keylessCheckCount
	return p.dropKeyless(0)
}

// dropKeyless replaces the pending batch at i if it has records without a key, and reports
// whether it did. It searches only after the broker refused such a batch.
func (p *pipe) dropKeyless(i int) bool {
	if p.keylessChecks == 0 || p.pending[i].Kind == partlog.Marker {
		return false
	}
	if compacts, _ := p.l.a.topics.CompactsNow(p.l.tp.Topic); !compacts {
		p.keylessChecks = 0
		return false
	}
	it := &p.pending[i]
	parts, err := it.Keyed(p.l.tp.Topic)
	if err != nil || len(parts) == 0 { // an unparsable batch is left for the broker to reject
		p.keylessChecks--
		return false
	}
	p.keylessChecks = keylessCheckCount
	freed := it.Load()
	for k := range parts {
		n := parts[k].Load()
		freed.Bytes -= n.Bytes
		freed.Batches -= n.Batches
	}
	p.pending = slices.Concat(p.pending[:i], parts, p.pending[i+1:])
	p.advance(0, freed)
	return true
}

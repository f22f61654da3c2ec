package fsm

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/kafkawire"
)

// TransactionLevel is the feature level with transactions.
const TransactionLevel = 7

// SecondProtocolLevel is the feature level from which every producer may use the second transaction protocol (KIP-890).
const SecondProtocolLevel = 15

// EndTransaction carries the coordinator's decision to a Raft group. It appends a marker to each partition where the transaction
// has records and no marker. It is idempotent: a retry returns the same markers.
type EndTransaction struct {
	partlog.Transaction
	Outcome    partlog.Outcome `json:"outcome"`
	Partitions []TP            `json:"partitions"` // of this group; one that is not open is skipped
	// CompletedBelow is the lowest transaction number that is not completed in the catalog. These partitions forget the
	// transactions below it, and take no more batches of them.
	CompletedBelow uint64 `json:"floor"`
}

// EndTransactionsBelow passes the catalog's CompletedBelow to all of a group's partitions, after recovery from a lost quorum. It
// aborts the open transactions below that number, because the catalog has lost them. Only builds below feature level 12 propose it.
type EndTransactionsBelow struct {
	Number uint64 `json:"floor"`
}

// TransactionResult is what a command about transactions returns beside its verdict.
type TransactionResult struct {
	Markers       []MarkerAt // KindEndTransaction: includes markers that an earlier attempt appended
	txnids.Result            // of the catalog's commands
}

// MarkerAt says where a transaction's marker is. Only a recovery can make its outcome differ from
// the catalog's.
type MarkerAt struct {
	TP      TP
	Offset  int64
	Outcome partlog.Outcome
}

// AppendInTransactionCommand is AppendCommand for a transactional batch. Its body has the partition, the partlog.Transaction
// (number, producer id on the brokers, turn) as uvarints, and then the batch.
func AppendInTransactionCommand(tp TP, t partlog.Transaction, batch []byte) Command {
	body := t.AppendTo(tp.AppendTo(make([]byte, 0, 4*binary.MaxVarintLen64)))
	return Command{Kind: KindAppendInTransaction, Body: body, batch: batch}
}

type appendInTransactionArgs struct {
	appendArgs
	partlog.Transaction
}

func decodeAppendInTransaction(body []byte) (any, error) {
	tp, body, err := decodeTP(body)
	if err != nil {
		return nil, fmt.Errorf("append in a transaction: %w", err)
	}
	r := newReader(body)
	t := partlog.ReadTransaction(&r.Reader)
	batch, rest, err := kafkawire.ParseBatch(r.Rest)
	if r.Err != nil || err != nil || len(rest) != 0 {
		return nil, fmt.Errorf("append to %s in a transaction: %d bytes: %w", tp, len(body), ErrCorruptEntry)
	}
	return &appendInTransactionArgs{appendArgs{tp, batch}, t}, nil
}

// applyInPartitions applies the transaction commands that act on partitions. It returns false for any other command.
func (g *Group) applyInPartitions(args any, log gains) (Result, bool) {
	switch a := args.(type) {
	case *appendInTransactionArgs:
		return g.appendInTransaction(a, log), true
	case *EndTransaction:
		return g.endTransaction(a, log), true
	case *EndTransactionsBelow:
		for _, tp := range slices.SortedFunc(maps.Keys(g.Partitions), TP.Compare) {
			g.Partitions[tp].endBelow(a.Number, log)
		}
		return Result{}, true
	}
	return Result{}, false
}

func (g *Group) appendInTransaction(a *appendInTransactionArgs, log gains) Result {
	p, ok := g.Partitions[a.tp]
	if !ok {
		return g.notOpen(a.tp)
	}
	r := Result{TP: a.tp, LogStart: p.LogStart}
	b := a.batch
	code, why := p.transactions.refuses(a.Transaction)
	if invalid := invalidReason(b, true); invalid != "" {
		code = kerr.InvalidRecord.Code
		why = invalid
	}
	if code != 0 {
		r.Verdict = Rejected
		r.Code = code
		r.Message = why
		return r
	}
	if t := p.transactions.byProducer[a.Producer]; t != nil && t.Number < a.Number {
		p.writeMarker(t, partlog.Abort, log) // the marker is missing only after a quorum recovery
	}
	part := p.judgeBy(g.rules(a.tp, a.Number), b.Sender(), p.FirstNewOffset(), g.ClockMs)
	r.Verdict = part.Verdict
	r.Code = part.Code
	r.BaseOffset = part.BaseOffset
	if r.Verdict != Rejected {
		r.Count = b.Count()
	}
	if r.Verdict == Appended {
		log.appendGap(p)
		p.appendInTransaction(a.Transaction, b, log)
	}
	return r
}

func (g *Group) endTransaction(a *EndTransaction, log gains) Result {
	if !a.Valid() || a.Outcome != partlog.Commit && a.Outcome != partlog.Abort || a.CompletedBelow > a.Number {
		return rejected(kerr.InvalidRequest.Code, "an end names a transaction that has not ended, and commits or aborts it")
	}
	ended := new(TransactionResult)
	for _, tp := range a.Partitions {
		p, ok := g.Partitions[tp]
		if !ok {
			continue
		}
		p.endBelow(a.CompletedBelow, log)
		if t := p.end(a.Transaction, a.Outcome, log); t != nil && t.marker >= 0 {
			ended.Markers = append(ended.Markers, MarkerAt{tp, t.marker, t.outcome})
		}
	}
	return Result{Transaction: ended}
}

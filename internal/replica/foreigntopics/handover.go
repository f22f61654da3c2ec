package foreigntopics

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm/txnids"
	"lockstep/internal/broker"
)

// Coordinators are the broker's own coordinators of transactions and consumer groups.
type Coordinators interface {
	TransactionalIDs(ctx context.Context) ([]broker.TransactionalID, error)
	HangingTransactions(ctx context.Context) ([]broker.Hanging, error)
	AbortCoordinated(ctx context.Context) error
	AllOffsets(ctx context.Context) (map[string][]broker.GroupOffset, error)
}

// CoordinatorReader reads a standalone broker's coordinator state once its clients are cut off, so that they can continue on the
// cluster. Any goroutine may call its methods.
type CoordinatorReader struct {
	*Scanner
	Coordinators Coordinators
	Log          hclog.Logger
}

// TransactionalIDs returns each transactional id with its producer id, epoch and state. Call it before AbortAndReadOffsets.
func (h CoordinatorReader) TransactionalIDs(ctx context.Context) (all []txnids.AdoptedTransactionalID, err error) {
	ids, err := h.Coordinators.TransactionalIDs(ctx)
	if err != nil || len(ids) == 0 {
		return nil, err
	}

	if err := h.logHanging(ctx); err != nil {
		return nil, err
	}

	raised, err := h.raisedByMarkers(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range ids {
		one := txnids.AdoptedTransactionalID{Name: []byte(t.Name), Producer: t.Producer, Epoch: t.Epoch, TimeoutMs: t.TimeoutMs}
		if t.State == broker.Ongoing {
			one.Handover = txnids.Interrupted
		} else if t.State == broker.CompleteCommit {
			one.Handover = txnids.Committed
		}
		if (t.State == broker.CompleteCommit || t.State == broker.CompleteAbort) && raised[txnids.ProducerEpoch{Producer: t.Producer, Epoch: t.Epoch}] {
			one.Handover |= txnids.EpochAhead
		}
		all = append(all, one)
	}
	return all, nil
}

// raisedByMarkers returns the producer epochs that partitions know only from a marker. The end of a transaction bumped such an
// epoch, and no producer has written with it yet.
func (h CoordinatorReader) raisedByMarkers(ctx context.Context) (map[txnids.ProducerEpoch]bool, error) {
	topics, err := h.b.Topics(ctx)
	if err != nil {
		return nil, err
	}
	raised := make(map[txnids.ProducerEpoch]bool)
	written := make(map[txnids.ProducerEpoch]bool)
	for _, t := range slices.DeleteFunc(topics, func(t broker.TopicInfo) bool { return t.Internal }) {
		producers, err := h.b.Producers(ctx, t.Name, t.Partitions)
		if errors.Is(err, broker.ErrUnsupported) { // such a broker raises an epoch only to fence its producer
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		for _, p := range producers {
			at := txnids.ProducerEpoch{Producer: p.ID, Epoch: p.Epoch}
			written[at] = written[at] || p.LastSequence >= 0
			raised[at] = !written[at]
		}
	}
	return raised, nil
}

// AbortAndReadOffsets aborts the open transactions, and reads all committed offsets. Scans use these cached offsets until done
// is called: asking each consumer group about each topic would take long.
func (h CoordinatorReader) AbortAndReadOffsets(ctx context.Context) (done func(), err error) {
	if err := h.Coordinators.AbortCoordinated(ctx); err != nil && !errors.Is(err, broker.ErrUnsupported) {
		return nil, err
	}
	offsets, err := h.Coordinators.AllOffsets(ctx)
	if err != nil && !errors.Is(err, broker.ErrUnsupported) {
		return nil, err
	}
	if err == nil {
		h.finalOffsets.Store(&offsets)
	}

	// After an error each scan asks again, and reports it.
	if configs, err := h.b.GroupConfigs(ctx); err == nil {
		h.finalConfigs.Store(&configs)
	}

	return func() {
		h.finalOffsets.Store(nil)
		h.finalConfigs.Store(nil)
	}, nil
}

// logHanging logs the hanging transactions. It must run before the abort, because an abort marker also ends the producer's hanging
// transaction in that partition.
func (h CoordinatorReader) logHanging(ctx context.Context) error {
	all, err := h.Coordinators.HangingTransactions(ctx)
	if err != nil && !broker.IsPermanent(err) { // permanent errors are reported for each topic
		return err
	}

	for _, t := range all {
		h.Log.Error("a transaction hangs, and may have been committed", "topic", t.Topic, "partition", t.Partition, "producer", t.ID, "offset", t.OpenFrom,
			"next", "check that producer's last commit, and follow docs/operating/adopt.md#open-transactions")
	}
	return nil
}

// groupConfigs returns the configs of all groups. A migration reads them only once, because Kafka 4.0 must be asked about each group.
func (s *Scanner) groupConfigs(ctx context.Context) (map[string]map[string]string, error) {
	if all := s.finalConfigs.Load(); all != nil {
		return *all, nil
	}
	return s.b.GroupConfigs(ctx)
}

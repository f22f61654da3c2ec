package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// After a restart, ListGroups and ListTransactions silently omit the partitions that the coordinators have not begun to load.
// Only a request for a group or transactional id that maps to such a partition returns an error.

// Kafka's topics of the coordinators.
const (
	groupsLog       = "__consumer_offsets"
	sharesLog       = "__share_group_state"
	transactionsLog = "__transaction_state"
)

// awaitCoordinator returns when a coordinator responds for every partition of its topic. ask returns the error code for each
// group or transactional id. A broker without that topic has nothing to load.
func (a *Admin) awaitCoordinator(ctx context.Context, topic string, ask func(names []string) ([]int16, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 4*adminTimeout)
	defer cancel()
	err := await(ctx, func() (bool, error) {
		info, err := a.coordinatorTopic(ctx, topic)
		if err != nil {
			return errors.Is(err, ErrNoTopic), err
		}
		codes, err := ask(keyPerPartition(info.Partitions))
		return errors.Is(err, ErrUnsupported) || err == nil && !slices.ContainsFunc(codes, stillLoads), err
	})
	if err != nil {
		return fmt.Errorf("wait until the broker has loaded %s: %w", topic, err)
	}
	return nil
}

func stillLoads(code int16) bool {
	return code == kerr.CoordinatorLoadInProgress.Code || code == kerr.CoordinatorNotAvailable.Code || code == kerr.NotCoordinator.Code
}

// keyPerPartition returns one key that maps to each partition of a coordinator's topic, by Java's String.hashCode as in Kafka.
func keyPerPartition(partitions int32) []string {
	names := make([]string, partitions)
	left := partitions
	for i := 0; left > 0; i++ {
		name := probeGroup + "-" + strconv.Itoa(i)
		hash := int32(0)
		for _, c := range name {
			hash = 31*hash + c
		}
		if at := max(hash, -hash, 0) % partitions; names[at] == "" {
			names[at] = name
			left--
		}
	}
	return names
}

func (a *Admin) awaitGroups(ctx context.Context) error {
	return a.awaitCoordinator(ctx, groupsLog, func(names []string) (codes []int16, err error) {
		resp, err := (&kmsg.DescribeGroupsRequest{Groups: names}).RequestWith(ctx, a.caller)
		if err != nil {
			return nil, err
		}
		for _, g := range resp.Groups {
			codes = append(codes, g.ErrorCode)
		}
		return codes, nil
	})
}

// TransactionalID is the state of a transactional id in the broker's coordinator.
type TransactionalID struct {
	Name       string
	Producer   int64
	Epoch      int16
	TimeoutMs  int32
	State      string             // one of the constants, or another of Kafka's names
	Partitions map[string][]int32 // of its transaction by topic, until that is complete

	beganMs int64 // when its last transaction began, if the broker tells
}

// Kafka's names of the states of a transactional id.
const (
	Ongoing        = "Ongoing"
	CompleteCommit = "CompleteCommit"
	CompleteAbort  = "CompleteAbort"
	prepareCommit  = "PrepareCommit"
	prepareAbort   = "PrepareAbort"
)

// unfinishedStates are those in which the coordinator has yet to write markers.
var unfinishedStates = []string{Ongoing, prepareCommit, prepareAbort}

// describedAtOnce bounds the transactional ids in one request.
const describedAtOnce = 1000

// TransactionalIDs returns the ids of the broker's coordinator, once it has loaded them and has written the markers of all
// prepared transactions. A broker without transactions has none.
func (a *Admin) TransactionalIDs(ctx context.Context) (all []TransactionalID, err error) {
	if _, err := a.coordinatorTopic(ctx, transactionsLog); errors.Is(err, ErrNoTopic) {
		return nil, nil
	}
	err = a.awaitCoordinator(ctx, transactionsLog, func(names []string) (codes []int16, err error) {
		resp, err := (&kmsg.DescribeTransactionsRequest{TransactionalIDs: names}).RequestWith(ctx, a.caller)
		if err != nil {
			return nil, err
		}
		for _, t := range resp.TransactionStates {
			codes = append(codes, t.ErrorCode)
		}
		return codes, nil
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 4*adminTimeout)
	defer cancel()
	err = await(ctx, func() (bool, error) {
		all, err = a.transactionalIDs(ctx)
		return err == nil && !slices.ContainsFunc(all, func(t TransactionalID) bool { return t.State == prepareCommit || t.State == prepareAbort }), err
	})
	if err != nil {
		return nil, fmt.Errorf("read the broker's transactional ids: %w", err)
	}
	return all, nil
}

// transactionalIDs returns the ids that are in one of the states, or all ids if no state is given.
func (a *Admin) transactionalIDs(ctx context.Context, states ...string) (all []TransactionalID, err error) {
	wanted := func(state string) bool { return len(states) == 0 || slices.Contains(states, state) }
	listed, err := (&kmsg.ListTransactionsRequest{StateFilters: states}).RequestWith(ctx, a.caller)
	if errors.Is(err, ErrUnsupported) {
		return a.loggedTransactionalIDs(ctx, wanted)
	}
	if err == nil {
		err = codeError(listed.ErrorCode, nil)
	}
	if err != nil {
		return nil, err
	}
	for some := range slices.Chunk(listed.TransactionStates, describedAtOnce) {
		req := kmsg.NewPtrDescribeTransactionsRequest()
		for _, t := range some {
			req.TransactionalIDs = append(req.TransactionalIDs, t.TransactionalID)
		}
		described, err := req.RequestWith(ctx, a.caller)
		if err != nil {
			return nil, err
		}
		for _, t := range described.TransactionStates {
			if t.ErrorCode == kerr.TransactionalIDNotFound.Code { // it has just expired
				continue
			}
			if err := codeError(t.ErrorCode, nil); err != nil {
				return nil, err
			}
			one := TransactionalID{Name: t.TransactionalID, Producer: t.ProducerID, Epoch: t.ProducerEpoch, TimeoutMs: t.TimeoutMillis, State: t.State}
			one.beganMs = t.StartTimestamp
			one.Partitions = make(map[string][]int32, len(t.Topics))
			for _, in := range t.Topics {
				one.Partitions[in.Topic] = in.Partitions
			}
			if wanted(t.State) {
				all = append(all, one)
			}
		}
	}
	return all, nil
}

// AbortCoordinated returns when the broker's coordinator has aborted all its open transactions.
func (a *Admin) AbortCoordinated(ctx context.Context) error {
	for {
		all, err := a.TransactionalIDs(ctx)
		open := slices.DeleteFunc(all, func(t TransactionalID) bool { return t.State != Ongoing })
		if err != nil || len(open) == 0 {
			return err
		}
		for _, t := range open {
			a.cfg.Logger.Warn("aborting a transaction that was open when the broker stopped", "transactional-id", t.Name, "producer", t.Producer)
			if err := a.fence(ctx, Coordinated{ID: t.Name, timeoutMs: t.TimeoutMs}); err != nil {
				return fmt.Errorf("abort the transaction of %q: %w", t.Name, err)
			}
		}
	}
}

// GroupsByProtocol returns the broker's groups by their protocol type, such as "consumer" or "share".
func (a *Admin) GroupsByProtocol(ctx context.Context) (map[string][]string, error) {
	list, err := a.listGroups(ctx)
	groups := make(map[string][]string)
	for _, g := range list {
		groups[g.ProtocolType] = append(groups[g.ProtocolType], g.Group)
	}
	return groups, err
}

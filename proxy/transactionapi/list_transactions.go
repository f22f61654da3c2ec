package transactionapi

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// kafkaStates are those that a filter may name. No transaction has the last two here.
var kafkaStates = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "PrepareEpochFence", "Dead"}

// ListTransactions 0 to 2. As in Kafka each node lists the transactions that it coordinates. Any temporary failure is
// COORDINATOR_LOAD_IN_PROGRESS, the only code that admin clients retry. Deviation from Kafka: the duration filter matches only
// transactions that are not completed.
func listTransactions(r *client.Request, req *kmsg.ListTransactionsRequest) (kmsg.Response, error) {
	f, unknownStates, err := newFilter(req)
	if err != nil {
		return client.CodeResponse(req, kerr.InvalidRegularExpression.Code), nil
	}
	resp := &kmsg.ListTransactionsResponse{UnknownStateFilters: unknownStates}
	code := r.CoordinatorCode(r.CoordinatorView())
	if code == kerr.NotCoordinator.Code { // only the coordinator has transactions
		return resp, nil
	}
	if code == 0 {
		resp.TransactionStates, err = visible(r, f)
	}
	if code != 0 || err != nil {
		return client.CodeResponse(req, kerr.CoordinatorLoadInProgress.Code), nil
	}
	return resp, nil
}

// visible returns the transactions that pass a filter, and that the client may describe.
func visible(r *client.Request, f *filter) ([]kmsg.ListTransactionsResponseTransactionState, error) {
	ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
	defer cancel()
	all, err := r.Transactions.ListTransactions(ctx)
	if err != nil {
		return nil, err
	}
	var listed []kmsg.ListTransactionsResponseTransactionState
	var ids []string
	for i := range all {
		if err := ctx.Err(); err != nil { // a pattern may take long on many ids
			return nil, err
		}
		if t := &all[i]; f.passes(t) {
			ids = append(ids, t.ID)
			listed = append(listed, kmsg.ListTransactionsResponseTransactionState{TransactionalID: t.ID, ProducerID: t.Producer, TransactionState: t.State})
		}
	}
	allowed := r.May().DescribeTransactions(r.Context, ids)
	if err := allowed.Unknown(ids); err != nil { // omitting an id would imply that it does not exist
		return nil, err
	}
	listed = slices.DeleteFunc(listed, func(t kmsg.ListTransactionsResponseTransactionState) bool {
		return !allowed.Of(t.TransactionalID).Yes()
	})
	slices.SortFunc(listed, func(a, b kmsg.ListTransactionsResponseTransactionState) int {
		return strings.Compare(a.TransactionalID, b.TransactionalID)
	})
	return listed, nil
}

// filter is what a request asks for. An empty map, a negative duration and no pattern let all pass.
type filter struct {
	states    map[string]bool
	producers map[int64]bool
	longerMs  int64
	pattern   *regexp.Regexp
}

// newFilter also returns the states that Kafka does not have. They match nothing.
func newFilter(req *kmsg.ListTransactionsRequest) (f *filter, unknownStates []string, err error) {
	f = &filter{states: make(map[string]bool), producers: make(map[int64]bool), longerMs: req.DurationFilterMillis}
	for _, state := range client.Distinct(req.StateFilters) {
		f.states[state] = true
		if !slices.Contains(kafkaStates, state) {
			unknownStates = append(unknownStates, state)
		}
	}
	for _, id := range req.ProducerIDFilters {
		f.producers[id] = true
	}
	if p := req.TransactionalIDPattern; p != nil && *p != "" {
		f.pattern, err = kafkawire.CompilePattern(*p)
	}
	return f, unknownStates, err
}

func (f *filter) passes(t *proxy.TransactionState) bool {
	return (len(f.states) == 0 || f.states[t.State]) &&
		(len(f.producers) == 0 || f.producers[t.Producer]) &&
		(f.longerMs < 0 || !t.Began.IsZero() && time.Since(t.Began).Milliseconds() > f.longerMs) &&
		(f.pattern == nil || f.pattern.MatchString(t.ID))
}

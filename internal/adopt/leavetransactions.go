package adopt

import (
	"context"
	"fmt"
	"time"

	"lockstep/proxy"
)

// A broker's own transaction coordinator does not know Lockstep's transactions, so one that is open when the nodes stop would
// block the last stable offset for ever. Leave also serves backups of a running cluster, so it aborts only on request.

// Transactions are the cluster's transactions (transactions.Transactions). Any goroutine.
type Transactions interface {
	// OpenTransactions returns those that are open or prepared (PrepareCommit, PrepareAbort).
	OpenTransactions(ctx context.Context) ([]proxy.TransactionState, error)
	// AbortAll returns when those have completed.
	AbortAll(ctx context.Context) error
}

// LeaveRequest is the admin request to leave. It is also a peer message.
type LeaveRequest struct {
	// EndTransactions aborts the open transactions. Only if none is open do the brokers verify transactions again.
	EndTransactions bool `json:"end_transactions,omitempty"`
	// Backup means that the cluster keeps running: offsets of groups with members are written too, and of the topic configs only
	// retention is handed back.
	Backup bool `json:"backup,omitempty"`
}

// markersTimeout bounds each wait for markers, so that time is left for the other steps.
const markersTimeout = time.Minute

// abortAll runs before the offsets are read, because a prepared transaction may commit some.
func (a *Adopter) abortAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, markersTimeout)
	defer cancel()
	return a.transactions.AbortAll(ctx)
}

func (a *Adopter) openTransactions(ctx context.Context) (ids []string, err error) {
	open, err := a.transactions.OpenTransactions(ctx)
	for _, t := range open {
		ids = append(ids, t.ID)
	}
	return ids, err
}

// handBackTransactions lets the local broker manage transactions by itself, once it has all markers. It does nothing
// while transactions are left open, which Leave reports.
func (a *Adopter) handBackTransactions(ctx context.Context, o LeaveRequest) error {
	if a.cfg.AwaitMarkers == nil || o.Backup && !o.EndTransactions {
		return nil
	}
	if !o.EndTransactions {
		if open, err := a.openTransactions(ctx); err != nil || len(open) > 0 {
			return err
		}
	}

	wait, cancel := context.WithTimeout(ctx, markersTimeout)
	defer cancel()
	if err := a.cfg.AwaitMarkers(wait); err != nil {
		return fmt.Errorf("wait for the markers (do producers still begin transactions?): %w", err)
	}
	return a.cfg.RestoreVerification(ctx)
}

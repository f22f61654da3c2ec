package adopt

import (
	"context"

	"lockstep/internal/sys/stall"
)

// CheckLeave reports what would keep LeaveForGood from succeeding. It writes only what the node keeps on its broker anyway, so
// clients may be served meanwhile. awaitRecords is nil while they are, because their records are then always on their way.
func (a *Adopter) CheckLeave(ctx context.Context, awaitRecords func(context.Context) error) LeaveReport {
	ctx, cancel := stall.WithTimeout(ctx, leaveTimeout)
	defer cancel()

	if err := a.checkNoRestore(); err != nil {
		return LeaveReport{Error: err.Error()}
	}
	if awaitRecords != nil {
		if err := a.checkSettled(ctx, awaitRecords); err != nil {
			return LeaveReport{Error: err.Error()}
		}
	}
	r, err := a.commitToBroker(ctx, true)
	if err != nil {
		r.Error = err.Error()
	}
	return r
}

func (a *Adopter) checkSettled(ctx context.Context, awaitRecords func(context.Context) error) error {
	if err := a.checkDeadLettersWritten(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, markersTimeout)
	defer cancel()
	return awaitRecords(ctx)
}

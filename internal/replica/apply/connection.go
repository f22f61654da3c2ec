package apply

import (
	"context"
	"fmt"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/loading"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

// connection is one connection of a lane to the broker. The phases attach, fill and follow use it one after the other. Only the
// lane's goroutine uses it.
type connection struct {
	p       *pipe
	sess    Session
	permit  *topics.Permit
	copies  *copySession       // nil before the first copied batch
	results chan broker.Result // responses, in the order of the appends; nil before the first

	// The broker's log as attach has found it.
	start, end int64
	last       kafkawire.Batch // without its records; nil if the log is empty, or retention or compaction removed its end
	moment     repair.Moment   // the time at which end was read

	// What fill must do once on each connection, although it may begin again.
	stableCompared bool          // see compareStable
	methodChosen   bool          // see chooseMethod
	load           *loading.Load // the segment files from which the broker will load the topic; nil: the lane appends
	returned       bool          // the broker's earlier files have returned, and have not passed their comparison

	success    bool // an append succeeded
	lost       lostCheck
	endCheckAt time.Time // when to read the log end offset, as a marker's response has none; zero: never
}

// connect waits for the broker, and makes sure that it has the lane's topic.
func (p *pipe) connect(ctx context.Context) (*connection, error) {
	a := p.l.a
	if err := a.cfg.Broker.WaitUp(ctx); err != nil {
		return nil, err
	}

	// The session comes first, so that its loss shows any restart of the broker after Ensure has checked the topic's id.
	sess, err := a.cfg.Broker.Session(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to the broker: %w", err)
	}

	permit, err := a.topics.Ensure(ctx, p.l.tp)
	if err != nil {
		return nil, err
	}
	return &connection{p: p, sess: sess, permit: permit}, nil
}

func (conn *connection) close() {
	conn.p.drain(conn)
	conn.permit.Release()
}

// wait returns when the lane may have something to do: batches or a request have arrived, the broker has responded, or awaited is
// closed. It is the only place where an attached lane waits for these.
func (conn *connection) wait(ctx context.Context, awaited <-chan struct{}) error {
	conn.p.l.readAhead() // not earlier, because the phase may have freed memory that the catch-up needs
	select {
	case <-conn.p.l.requests.wake:
		return nil
	case <-awaited:
		return nil
	case r := <-conn.results:
		return conn.p.handleResponse(&r, conn)
	case <-conn.sess.Done():
		return errConnectionLost
	case <-conn.permit.Revoked:
		return errTopicRecreated
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// appendWhile appends the lane's batches until goOn returns false or an error. It calls goOn after each change, when the broker's log
// has passed its checks, and before it sends anything. The phases fill and follow both append through it.
func (conn *connection) appendWhile(ctx context.Context, goOn func() (bool, error)) error {
	for {
		examined, err := conn.checkBeforeAppends(ctx)
		if err != nil {
			return err
		}
		if more, err := goOn(); !more || err != nil {
			return err
		}

		awaited, err := conn.sendDue(ctx, examined)
		if err != nil {
			return err
		}
		if err := conn.wait(ctx, awaited); err != nil {
			return err
		}
	}
}

// checkLog returns an error if the lane must start over, or if the broker has records that were given up.
func (conn *connection) checkLog(ctx context.Context) error {
	if conn.p.hasRequests() {
		return errReconnect
	}
	if err := conn.checkLost(ctx); err != nil {
		return err
	}
	if len(conn.p.pending) == 0 {
		conn.p.advance(0, backlog.Load{}) // the source may have changed, and with it the oldest batch that the broker is missing
	}
	return nil
}

// checkBeforeAppends returns errIncomplete if the lane must not append. examined is as in whyTxnUnsupported. Records are deleted last,
// and so only from a log that has passed every check.
func (conn *connection) checkBeforeAppends(ctx context.Context) (examined <-chan struct{}, err error) {
	if err := conn.checkLog(ctx); err != nil {
		return nil, err
	}
	unsupported, examined := conn.p.l.whyTxnUnsupported(conn.p.l.view())
	if unsupported != "" {
		return nil, errIncomplete
	}
	if err := conn.chooseMethod(ctx); err != nil {
		return nil, err
	}
	if conn.load != nil {
		return nil, errIncomplete
	}
	return examined, conn.p.deleteRecords(ctx)
}

// sendDue sends as many batches as may be in flight. It returns what to wait for beside responses and new batches, which is examined
// unless the next batch needs a leader's applied index or the topic's settings.
func (conn *connection) sendDue(ctx context.Context, examined <-chan struct{}) (awaited <-chan struct{}, err error) {
	p := conn.p
	awaited = examined
	if !conn.methodChosen {
		return awaited, nil // there is nothing to send yet, and the first batch wakes the lane
	}
	if p.oldRefusal {
		_, awaited = p.l.f.leaderApplied.Changed()
	}
	if settings, err := p.send(ctx, conn); settings != nil || err != nil {
		return settings, err
	}
	return awaited, conn.checkEnd(ctx)
}

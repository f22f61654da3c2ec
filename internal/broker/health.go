package broker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// Reconnect back-off of Health.
const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 250 * time.Millisecond // a broker that is back sits idle for up to this long
)

// HealthState is the state of the broker. Compare Since to distinguish two states.
type HealthState struct {
	Up    bool
	Since time.Time    // of the last change of Up
	Err   string       // why it is down, empty when up
	Fault finding.Kind // the kind of Err
	Kind  string       // what Describe returned when the broker was last up
}

// Health keeps one connection to the broker and probes it. It notices a lost connection
// at once, and a broker that does not respond after at most ProbeInterval+ProbeTimeout.
type Health struct {
	cfg     Config
	prepare func(context.Context) error // may be nil
	state   watch.Value[HealthState]    // only the goroutine of Open sets it

	cancel context.CancelFunc // nil before Open
	wg     sync.WaitGroup
}

// NewHealth returns a Health that reports down until Open. Whenever the broker responds again,
// Health calls prepare and reports up once that succeeds. prepare may be nil.
func NewHealth(cfg Config, prepare func(context.Context) error) *Health {
	h := &Health{cfg: cfg.WithDefaults(), prepare: prepare}
	h.state.Set(HealthState{Since: time.Now(), Err: "not connected yet", Fault: finding.BrokerUnusable})
	return h
}

// Open starts the probes and returns at once. The broker need not run yet. The probes end with
// ctx or Close. Call Open once.
func (h *Health) Open(ctx context.Context) error {
	ctx, h.cancel = context.WithCancel(ctx)
	h.wg.Go(func() { h.run(ctx) })
	return nil
}

// Close stops the probes and returns when the goroutine has ended. State keeps the last state.
// Idempotent.
func (h *Health) Close() error {
	if h.cancel != nil {
		h.cancel()
	}
	h.wg.Wait()
	return nil
}

// State returns the current state.
func (h *Health) State() HealthState { return h.state.Get() }

// Changed returns a channel that is closed at the next change. Call it before State;
// otherwise a change in between is missed.
func (h *Health) Changed() <-chan struct{} {
	_, changed := h.state.Changed()
	return changed
}

// WaitUp returns when the broker is up, or the cause why ctx ended.
func (h *Health) WaitUp(ctx context.Context) error {
	if watch.Until(ctx, h.state.Changed, func(state HealthState) bool { return state.Up }) {
		return nil
	}
	return context.Cause(ctx)
}

func (h *Health) setUp(kind string) {
	h.cfg.Logger.Info("broker health changed", "up", true, "kind", kind, "error", "")
	h.state.Set(HealthState{Up: true, Since: time.Now(), Kind: kind})
}

func (h *Health) setDown(cause error) {
	s := h.state.Get()
	reason := cause.Error()
	if s.Up {
		h.cfg.Logger.Warn("broker health changed", "up", false, "kind", s.Kind, "error", reason)
		h.state.Set(HealthState{Since: time.Now(), Err: reason, Fault: faultOf(cause), Kind: s.Kind})
	} else if s.Err != reason {
		s.Err = reason
		s.Fault = faultOf(cause)
		h.state.Set(s)
	}
}

func faultOf(err error) finding.Kind {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return finding.BrokerDown
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return finding.BrokerHangs
	}
	return finding.BrokerUnusable
}

func (h *Health) run(ctx context.Context) {
	backoff := minBackoff
	for {
		c, err := h.connect(ctx)
		if err == nil && h.prepare != nil {
			if err = h.prepare(ctx); err != nil {
				c.close()
			}
		}
		if err == nil {
			h.setUp(describe(c.offered))
			backoff = minBackoff
			err = h.watch(ctx, c)
		}
		if ctx.Err() != nil {
			return
		}
		h.setDown(err)
		if !watch.Pause(ctx, backoff) {
			return
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// connect dials within ProbeTimeout, because the kernel accepts connections for a suspended
// broker.
func (h *Health) connect(ctx context.Context) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, h.cfg.ProbeTimeout)
	defer cancel()
	return dial(ctx, &h.cfg)
}

// watch probes c until it fails or ctx ends. A goroutine always reads, so that watch notices a
// closed connection between probes.
func (h *Health) watch(ctx context.Context, c *conn) error {
	responses := make(chan error)
	stop := make(chan struct{})
	var reader sync.WaitGroup
	reader.Go(func() {
		for {
			_, err := readFrame(c.br, maxResponseBytes)
			select {
			case responses <- err:
			case <-stop:
				return
			}
			if err != nil {
				return
			}
		}
	})
	defer reader.Wait()
	defer c.close()
	defer close(stop)

	ticker := time.NewTicker(h.cfg.ProbeInterval)
	defer ticker.Stop()
	var overdue <-chan time.Time // set while a probe is outstanding
	for {
		select {
		case err := <-responses:
			if err != nil {
				return fmt.Errorf("broker closed the connection: %w", err)
			}
			overdue = nil
		case <-overdue:
			return fmt.Errorf("broker did not respond within %s", h.cfg.ProbeTimeout)
		case <-ticker.C:
			if overdue != nil {
				continue
			}
			overdue = time.After(h.cfg.ProbeTimeout)
			c.nc.SetWriteDeadline(time.Now().Add(h.cfg.ProbeTimeout))
			c.corr++
			if err := c.write(apiVersionsRequest(0), c.corr); err != nil {
				return fmt.Errorf("probe the broker: %w", err)
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

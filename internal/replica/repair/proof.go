package repair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm"
)

// A rebuild or an exchange waits until other nodes have verified their replicas. The waiting node polls them with the same offsets
// each time. For each request, a node reads briefly at the rate of copies, and responds with its progress. The reading therefore
// stops by itself when the requests stop.

const (
	// VerifiedAtOnce is how many logs Verify reads at the same time.
	VerifiedAtOnce = 4

	verifyFor   = 2 * time.Second // how long a request may start new reads
	verifyBytes = 4 * scrubBytes  // of one step

	// A pass counts if it began at most shortProofTTL before the wait began. A pass that takes more than cheapRead at the scrub's
	// rate is expensive to repeat, so it may be older by longProofTTL or two scrub intervals, whichever is longer.
	shortProofTTL = time.Minute
	cheapRead     = 30 * time.Second
	longProofTTL  = 6 * time.Hour
)

// VerifyRequest asks a node to verify replicas.
type VerifyRequest struct {
	// Waited is the time since the first request. It is a duration rather than a timestamp, because the nodes' clocks may differ.
	Waited time.Duration `json:"waited"`
	Logs   []LogToVerify `json:"logs"`
}

// LogToVerify is a partition, and the offset below which it must be verified.
type LogToVerify struct {
	TP  fsm.TP `json:"tp"`
	End int64  `json:"end"`
}

// VerifyResponse is the response to a VerifyRequest.
type VerifyResponse struct {
	Proofs   map[uint64][]PartitionProof `json:"proofs"`             // by topic, for the partitions that the node has
	Read     int64                       `json:"read"`               // bytes, for this request
	Progress *VerifyProgress             `json:"progress,omitempty"` // of all that is asked of the node
}

// PartitionProof is a node's report on how much of its broker's replica of a partition is verified.
type PartitionProof struct {
	Partition int32 `json:"partition"`
	Ready     bool  `json:"ready"`
	// Verified is the offset below which the broker's log was recently read and matched the committed log.
	Verified int64  `json:"verified"`
	Reason   string `json:"reason,omitempty"` // why Verified is not higher
	// Start is the broker's log start offset. It is read for each report, however old the verification is.
	Start int64 `json:"start,omitempty"`
	// For a replica that is not ready: Filling means that it is catching up, Dispensable that it is quarantined but only
	// outdated or empty, and so safe to delete.
	Filling     bool `json:"filling,omitempty"`
	Dispensable bool `json:"dispensable,omitempty"`
	// Pending means that it is not ready only because the verification has not ended.
	Pending bool `json:"pending,omitempty"`
}

var errNotRead = errors.New("the log has not been read to its end yet")

// verification is the work for one request.
type verification struct {
	s       *Scrubber
	limiter *rateLimiter
	since   time.Time // when the wait began
	until   time.Time // no read begins after it
}

// verified is the result for one log.
type verified struct {
	tp    fsm.TP
	proof PartitionProof
	read  int64 // bytes
	rest  unread
}

// Verify continues to check the local broker's logs, and reports how much of each is verified. It shares the rate limit of copies,
// unless copies is nil. find returns nil for a partition that this node does not hold. Any goroutine may call Verify.
func (s *Scrubber) Verify(ctx context.Context, req VerifyRequest, copies *Fetcher, find func(fsm.TP) ScrubTarget) VerifyResponse {
	if s.cfg.Interval <= 0 {
		s.all() // Run does not forget deleted partitions then
	}

	v := verification{s: s, limiter: new(rateLimiter), since: time.Now().Add(-max(req.Waited, 0)), until: time.Now().Add(verifyFor)}
	if copies != nil {
		v.limiter = copies.limiter
	}

	var results []*verified
	var logs errgroup.Group
	logs.SetLimit(VerifiedAtOnce)
	for _, want := range req.Logs {
		p := find(want.TP)
		if p == nil {
			continue
		}

		out := &verified{tp: want.TP}
		results = append(results, out)
		logs.Go(func() error {
			v.verify(ctx, p, want.End, out)
			return nil
		})
	}
	_ = logs.Wait() // errors are in the results

	response := VerifyResponse{Proofs: make(map[uint64][]PartitionProof)}
	for _, r := range results {
		response.Proofs[r.tp.Topic] = append(response.Proofs[r.tp.Topic], r.proof)
		response.Read += r.read
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.waits.note(results, v.until.Add(-verifyFor))
	response.Progress = s.waits.current()
	return response
}

// verify reads one log until the request's time is up. It does not wait for a broker that is behind, because the next request
// continues the read.
func (v *verification) verify(ctx context.Context, p ScrubTarget, end int64, out *verified) {
	sl := v.s.awaitedLog(p)
	for more := true; more; {
		before := out.read
		out.proof = PartitionProof{Partition: out.tp.Partition}

		var err error
		more, err = v.step(ctx, sl, end, out)
		if trouble := p.WhyNotServing(); trouble != "" {
			out.proof = PartitionProof{Partition: out.tp.Partition, Reason: fmt.Sprintf("%v: %s", errNotServed, trouble)}
			return
		}
		if err != nil {
			out.proof.Pending = true
			out.proof.Reason = err.Error()
		}

		if v.limiter.takeInBulk(ctx, out.read-before) != nil {
			return
		}
	}
}

// step returns nil if the log is verified below end. The broker is asked for the log's bounds even if nothing is left to read.
func (v *verification) step(ctx context.Context, sl *scrubbedLog, end int64, out *verified) (more bool, err error) {
	if !sl.lock(ctx) {
		return false, context.Cause(ctx)
	}
	defer sl.unlock()

	v.choosePass(ctx, sl)

	var budget int64
	if !sl.proves(end) {
		defer func() { out.rest = sl.unreadBelow(end) }()
		if time.Now().After(v.until) {
			return false, errNotRead
		}
		budget = verifyBytes
	}

	if err := acquire(ctx, v.s.reading); err != nil {
		return false, err
	}
	defer func() { <-v.s.reading }()

	more, err = v.s.step(ctx, sl, budget)
	out.read += sl.takeUncharged()
	if err != nil {
		return false, err
	}
	if !sl.proves(end) {
		return more || sl.grown, errNotRead
	}

	out.proof.Ready = true
	out.proof.Verified = sl.read.proved()
	out.proof.Start = sl.start
	return false, nil
}

func (sl *scrubbedLog) proves(end int64) bool {
	return sl.complete && sl.suspicion == nil && sl.read.proved() >= end
}

// choosePass keeps the log's current pass if it is recent enough. Otherwise it continues from the background scrub's pass, or
// starts again at the log start offset.
func (v *verification) choosePass(ctx context.Context, sl *scrubbedLog) {
	v.s.mu.Lock()
	sl.mark = bookmark{} // a resumed pass would prove nothing
	background := v.s.logs[sl.p]
	// The background scrub may take minutes to confirm a finding. An older pass must not vouch for the log meanwhile.
	suspected := background != nil && sl.begun.Before(background.proof.suspectedAt)
	v.s.mu.Unlock()

	view, _, _ := sl.p.View()
	if !suspected && v.counts(&sl.pass, view) {
		return
	}

	if view != sl.view {
		v.s.reset(sl, view)
	}
	sl.pass = pass{view: view}
	if background == nil || !background.lock(ctx) {
		return
	}
	defer background.unlock()

	if background.suspicion == nil && !background.begun.Before(background.proof.suspectedAt) && v.counts(&background.pass, view) {
		sl.pass = background.pass
		sl.read = new(*background.read)
	}
}

// counts reports whether a pass is recent enough for another node to delete its replica.
func (v *verification) counts(ps *pass, view View) bool {
	if ps.read == nil || ps.resumed || ps.view != view {
		return false
	}

	cfg := &v.s.cfg
	age := v.since.Sub(ps.begun)
	if cfg.BytesPerSecond <= 0 || ps.read.size < cfg.BytesPerSecond*int64(cheapRead/time.Second) {
		return age < shortProofTTL
	}
	return age < max(longProofTTL, 2*cfg.Interval)
}

func (s *Scrubber) awaitedLog(p ScrubTarget) *scrubbedLog {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.awaited[p] == nil {
		s.awaited[p] = newScrubbedLog(p)
	}
	return s.awaited[p]
}

package examine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

const (
	// transactionsTopic is the node's topic for this examination. In ScratchTopic a marker would break the producer sequence
	// that the test of every Lockstep release continues.
	transactionsTopic = broker.ScratchTopic + "-transactions"
	// settingWait is how long a broker may take to act on a changed setting.
	settingWait = 5 * time.Second
)

// Transactions finds out whether a broker can hold transactions. One goroutine uses it.
type Transactions struct {
	cfg         broker.Config
	topic       string
	doctor      bool // run by lockstep doctor: change no setting, and delete the topic
	settingWait time.Duration
	failed      int // examinations in a row that ended with an error
	defects     int // examinations in a row that found a defect
}

// NewTransactions returns the examiner of ByNode or ByDoctor. With ByNode it turns broker.Verification off if necessary.
func NewTransactions(cfg broker.Config, who int32) *Transactions {
	e := &Transactions{cfg: cfg.WithDefaults(), topic: transactionsTopic, doctor: who == ByDoctor, settingWait: settingWait}
	if e.doctor {
		e.topic += "-doctor"
	}
	return e
}

func unable(reason string) broker.TransactionSupport {
	return broker.TransactionSupport{Examined: true, Reason: reason}
}

// obstacle is a refusal that an operator can remove while the broker runs.
type obstacle struct{ error }

// defect is a wrong response. It counts only after maxLost examinations in a row, because a late request of an interrupted run
// can cause it too.
type defect struct{ error }

func defectf(format string, args ...any) error { return defect{fmt.Errorf(format, args...)} }

// errUntested ends a doctor's examination at a setting that the node will change.
var errUntested = errors.New("the broker verifies transactions")

// Examine tests the broker, whose profile is p. The result is zero if there is none yet. again says that a retry may give a
// different result without a broker restart.
func (t *Transactions) Examine(ctx context.Context, p *broker.Profile) (found broker.TransactionSupport, again bool) {
	if p.AppendMode == broker.Serial {
		return unable("it does not check producers, so it would write a repeated transaction marker twice"), false
	}
	err := t.test(ctx)
	_, blocked := errors.AsType[obstacle](err)
	_, wrong := errors.AsType[defect](err)
	t.failed++
	if err == nil || blocked || wrong {
		t.failed = 0
	}
	t.defects++
	if !wrong {
		t.defects = 0
	}
	switch {
	case err == nil:
		return broker.TransactionSupport{Examined: true, Able: true}, false
	case errors.Is(err, errUntested):
		return broker.TransactionSupport{}, false
	case blocked, wrong && (t.defects >= maxLost || t.doctor):
		return unable(err.Error()), blocked
	case t.failed >= maxLost || t.doctor:
		return broker.TransactionSupport{Reason: "it could not be examined: " + err.Error()}, true
	}
	t.cfg.Logger.Debug("the broker's handling of transactions is not known yet", "error", err)
	return broker.TransactionSupport{}, true
}

// transactionTest is one run of a Transactions.
type transactionTest struct {
	*Transactions
	ctx     context.Context
	admin   *broker.Admin
	reader  *broker.Reader
	session *broker.Session
}

func (t *Transactions) test(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	appender := broker.NewAppender(t.cfg)
	x := &transactionTest{Transactions: t, ctx: ctx, admin: broker.NewAdmin(t.cfg), reader: broker.NewReader(t.cfg)}
	defer func() { _ = errors.Join(appender.Close(), x.reader.Close(), x.admin.Close()) }()
	if x.session, err = appender.Session(ctx); err != nil {
		return err
	}
	if !x.session.TakesTransactions() {
		return defectf("it does not offer WriteTxnMarkers")
	}
	if err := x.admin.OpenScratch(ctx, t.topic, 1, 1); err != nil {
		return err
	}
	if t.doctor {
		defer func() { _ = x.admin.DropScratch(ctx, t.topic) }()
	}
	return x.run()
}

// run aborts a transaction and commits one. The abort is skipped if the log ends with the commit of an earlier run, because
// Kafka logs an error for each marker that it rejects.
func (x *transactionTest) run() error {
	end, err := x.abortLeftovers()
	if err != nil {
		return err
	}
	last, err := broker.LastBatchIfAny(x.ctx, x.reader, x.topic, 0, end)
	if err != nil {
		return err
	}
	passed := false
	if last != nil {
		passed, _ = last.Marker()
	}
	if !passed {
		if err := x.transaction(end, false); err != nil {
			return err
		}
		end += 2
	}
	return x.transaction(end, true)
}

// testProducerAt returns the producer of the transaction that begins at an offset. Each has its own, so
// nothing depends on what the broker remembers.
func testProducerAt(offset int64) int64 { return scratchProducer - 1 - offset }

// attempt returns a marker with epochs like those of the applier's retries (apply/markers.go).
func attempt(producer int64, i int16, commit bool) *broker.Marker {
	return &broker.Marker{Producer: producer, ProducerEpoch: 7 - i, CoordinatorEpoch: int32(i), Commit: commit}
}

// abortLeftovers ends what interrupted examinations left open, and returns the log end offset.
func (x *transactionTest) abortLeftovers() (int64, error) {
	_, end, err := x.reader.LogEnd(x.ctx, x.topic, 0)
	if err != nil {
		return 0, err
	}
	for before := int64(-1); ; end++ {
		seen, err := x.reader.FetchCommitted(x.ctx, x.topic, end)
		if err != nil || seen.LastStableOffset >= end {
			return end, err
		}
		open := seen.LastStableOffset
		if open <= before {
			return 0, defectf("its last stable offset is %d, where no transaction is open", open)
		}
		before = open
		if err := x.mark(attempt(testProducerAt(open), 1, false)); err != nil {
			return 0, err
		}
	}
}

// transaction writes one record at the log end offset and ends its transaction.
func (x *transactionTest) transaction(end int64, commit bool) error {
	producer := testProducerAt(end)
	if err := x.begin(producer, end); err != nil {
		return err
	}
	if _, err := x.expect("with an open transaction", end, end, end+1); err != nil {
		return err
	}
	if err := x.mark(attempt(producer, 1, commit)); err != nil {
		return err
	}
	if !commit {
		for _, other := range []int16{0, 2} { // one has a lower coordinator epoch, the other a lower producer epoch
			if r, err := x.send(broker.Append{Marker: attempt(producer, other, false)}); err != nil {
				return err
			} else if r.Code == 0 {
				return defectf("it writes a transaction marker although one of its epochs is too low")
			}
		}
	}
	seen, err := x.expect("after a transaction marker", end, end+2, end+2)
	if err != nil {
		return err
	}
	aborted := false
	for _, t := range seen.AbortedTransactions {
		aborted = aborted || t.ProducerID == producer && t.FirstOffset == end
	}
	if aborted == commit {
		return defectf("its Fetch responses do not distinguish aborted transactions from committed ones")
	}
	return nil
}

// begin appends a transaction's first batch.
func (x *transactionTest) begin(producer, end int64) error {
	raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: time.Now().UnixMilli(), Payload: broker.ScratchRecord()}}, producer, 0, 0)
	if err != nil {
		return err
	}
	kafkawire.MarkTransactional(raw)
	batch := broker.Append{Head: [kafkawire.BatchHeaderLen]byte(raw), Body: raw[kafkawire.BatchHeaderLen:]}
	r, err := x.send(batch)
	if err == nil && broker.Verifies(r.Code) {
		r, err = x.sendUnverified(batch)
	}
	if err == nil && (r.Code != 0 || r.BaseOffset != end) {
		return defectf("it got a transaction's batch at log end offset %d, and %s", end, describe(r))
	}
	return err
}

// sendUnverified turns Verification off, and sends a batch until that has taken effect.
func (x *transactionTest) sendUnverified(batch broker.Append) (broker.Result, error) {
	err := x.admin.SetVerification(x.ctx, new("false"), x.doctor)
	switch {
	case broker.IsPermanent(err):
		return broker.Result{}, obstacle{fmt.Errorf("lockstep may not turn off its verification of transactions (%w); "+
			"put %s=false into its configuration file and restart it, or allow lockstep's user ALTER_CONFIGS on the cluster", err, broker.Verification)}
	case err != nil:
		return broker.Result{}, err
	case x.doctor:
		return broker.Result{}, errUntested
	}
	x.cfg.Logger.Info("changed a setting of the broker", "setting", broker.Verification, "value", false,
		"reason", "the nodes coordinate and verify transactions in its place")
	until := time.Now().Add(x.settingWait)
	for range watch.Retries(x.ctx, 2*time.Millisecond, 200*time.Millisecond) {
		late := time.Now().After(until)
		if late {
			if on, err := x.admin.StillVerifies(x.ctx); on || err != nil {
				return broker.Result{}, cmp.Or(err, fmt.Errorf("%s=false has not taken effect", broker.Verification))
			}
		}
		if r, err := x.send(batch); err != nil || !broker.Verifies(r.Code) || late {
			return r, err
		}
	}
	return broker.Result{}, context.Cause(x.ctx)
}

// mark writes a marker that the broker must accept.
func (x *transactionTest) mark(m *broker.Marker) error {
	r, err := x.send(broker.Append{Marker: m})
	if err == nil && r.Code != 0 {
		return defectf("it got a transaction marker, and %s", describe(r))
	}
	return err
}

// send appends and waits. A missing permission and a transient code are errors.
func (x *transactionTest) send(a broker.Append) (broker.Result, error) {
	a.Topic = x.topic
	answer := make(chan broker.Result, 1)
	x.session.Append(a, func(r broker.Result) { answer <- r })
	select {
	case r := <-answer:
		code := &broker.CodeError{Code: r.Code, Message: r.Message}
		switch {
		case broker.MissingPermission(r.Code) != "":
			return r, obstacle{fmt.Errorf("lockstep's user does not have %s; make it one of the broker's super.users, or grant "+
				"that permission", broker.MissingPermission(r.Code))}
		case r.Code != 0 && code.Retriable() && (a.Marker != nil || !broker.Verifies(r.Code)):
			return r, code
		}
		return r, r.Err
	case <-x.ctx.Done():
		return broker.Result{}, context.Cause(x.ctx)
	}
}

// expect fetches from an offset, and compares the last stable offset and the log end offset.
func (x *transactionTest) expect(when string, from, stable, end int64) (*kmsg.FetchResponseTopicPartition, error) {
	seen, err := x.reader.FetchCommitted(x.ctx, x.topic, from)
	if err == nil && (seen.LastStableOffset != stable || seen.HighWatermark != end) {
		err = defectf("%s its last stable offset is %d and its log ends at %d, not at %d and %d", when, seen.LastStableOffset, seen.HighWatermark, stable, end)
	}
	return seen, err
}

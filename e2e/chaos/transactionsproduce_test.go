//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// plan is what a producer does with one transaction. Every one has two halves, and between them the
// nodes get the requests that were held back before.
type plan struct {
	commit bool
	// delayEnd and delayProduce hold back a request, which the client then repeats.
	delayEnd, delayProduce bool
	// crash: the client does not repeat it, but is replaced.
	crash bool
	// fence: a successor begins, and then the client tries to commit.
	fence bool
}

var (
	commits, aborts = plan{commit: true}, plan{}

	// A late EndTxn does harm in a transaction with the other outcome, and so does a late batch.
	everyPlan = []plan{
		{commit: true, delayEnd: true}, aborts, commits, {commit: true, fence: true},
		{delayEnd: true}, commits, {delayProduce: true}, commits,
		{delayProduce: true, crash: true}, commits, {commit: true, delayEnd: true, crash: true}, commits,
	}
)

const (
	transactionTimeout = 10 * time.Second // longer than a fault
	abandonedTimeout   = 2 * time.Second
	// patience is how long a client tries, before it is replaced.
	patience = 12 * time.Second

	copiersGroup = "copiers"
)

// writer is one transactional id, with one client after the other. One goroutine uses it.
type writer struct {
	x       *transactions
	id      string
	timeout time.Duration
	relay   relay
	cl      *kgo.Client
}

func (w *writer) opts() []kgo.Opt {
	return append(harness.ClientOpts(w.x.l.c.Bootstrap()), kgo.WithContext(w.x.alive), kgo.ClientID(w.id), kgo.Dialer(w.relay.dial),
		kgo.TransactionalID(w.id), kgo.TransactionTimeout(w.timeout), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1), kgo.MetadataMaxAge(2*time.Second),
		kgo.ProduceRequestTimeout(time.Second), kgo.RequestTimeoutOverhead(2*time.Second), kgo.RetryTimeout(patience),
		kgo.MaxVersions(w.versions()))
}

// versions lets writers whose id ends in an odd digit use the first transaction protocol, beside the others with the second.
func (w *writer) versions() *kversion.Versions {
	versions := kversion.Stable()
	if strings.ContainsAny(w.id[len(w.id)-1:], "13579") {
		versions.SetMaxKeyVersion(kmsg.EndTxn.Int16(), 4)
	}
	return versions
}

// connect returns a client that has got the id.
func (w *writer) connect(ctx context.Context) (*kgo.Client, error) {
	cl, err := kgo.NewClient(w.opts()...)
	if err != nil {
		w.x.l.fatal("producer %s: %v", w.id, err)
		return nil, err
	}
	if _, _, err := cl.ProducerID(ctx); err != nil {
		cl.Close()
		return nil, err
	}
	return cl, nil
}

// drop ends the client without a word to the cluster about its transaction.
func (w *writer) drop() {
	if w.cl != nil {
		w.cl.Close()
		w.cl = nil
	}
	w.relay.pass()
}

// repeat calls f at every tick. After an error the client is replaced, so none continues a
// transaction whose state it does not know.
func (w *writer) repeat(tick time.Duration, f func(ctx context.Context, nth int) error) {
	w.x.workers.Go(func() {
		defer w.relay.close()
		defer w.drop()
		for nth := 0; harness.Pause(w.x.working, tick); nth++ {
			ctx, cancel := context.WithTimeout(w.x.alive, patience)
			if f(ctx, nth) != nil {
				w.drop()
			}
			cancel()
		}
	})
}

// produce starts a producer that follows its plans, again and again.
func (x *transactions) produce(id string, tick time.Duration, plans ...plan) {
	w := &writer{x: x, id: id, timeout: transactionTimeout}
	x.expect(id)
	w.repeat(tick, func(ctx context.Context, nth int) error { return w.transact(ctx, plans[nth%len(plans)]) })
}

// abandon starts a producer at every tick, which writes under an id of its own and is gone.
func (x *transactions) abandon(tick time.Duration) {
	w := &writer{x: x, timeout: abandonedTimeout}
	w.repeat(tick, func(ctx context.Context, nth int) error {
		defer w.drop()
		w.id = fmt.Sprint("abandoned-", nth)
		name, err := w.begin(ctx)
		if err == nil {
			x.row(check.Aborted, name, check.Abandoned)
		}
		return err
	})
}

// begin writes the first half of a transaction.
func (w *writer) begin(ctx context.Context) (name string, err error) {
	if w.cl == nil {
		if w.cl, err = w.connect(ctx); err != nil {
			return "", err
		}
	}
	if err := w.cl.BeginTransaction(); err != nil {
		return "", err
	}
	name = w.x.name(w.id)
	return name, w.send(ctx, name, mixedTopic, keysTopic)
}

// send writes a record to some partition of each topic, and waits for the acknowledgements.
func (w *writer) send(ctx context.Context, name string, topics ...loadTopic) error {
	answers := make(chan error, len(topics))
	for _, topic := range topics {
		e, value := w.x.newRecord(name, "", topic, rand.Int32N(topic.partitions))
		r := &kgo.Record{Topic: e.Topic, Partition: e.Partition, Value: []byte(value)}
		if e.Key != "" {
			r.Key = []byte(e.Key)
		}
		w.cl.Produce(w.x.alive, r, func(r *kgo.Record, err error) {
			if err == nil {
				w.x.written(e, r.Offset)
			}
			answers <- err
		})
	}
	for range topics {
		select {
		case err := <-answers:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// deliver lets the nodes have the delayed requests.
func (w *writer) deliver(name string) {
	for _, api := range w.relay.deliver() {
		w.x.row(check.Late, name, api.Name())
	}
}

// delaying holds back the next request of an API. If the client is to crash, the context ends then.
func (w *writer) delaying(ctx context.Context, api kmsg.Key, crash bool) context.Context {
	taken := w.relay.hold(api, crash)
	if !crash {
		return ctx
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		select {
		case <-taken:
		case <-ctx.Done():
		}
	}()
	return ctx
}

func (w *writer) transact(ctx context.Context, p plan) error {
	name, err := w.begin(ctx)
	if err != nil {
		return err
	}
	w.deliver(name)
	if p.delayProduce {
		ctx = w.delaying(ctx, kmsg.Produce, p.crash)
	}
	if err := w.send(ctx, name, mixedTopic, keysTopic); err != nil {
		return err
	}
	if p.fence {
		return w.fence(ctx, name)
	}
	if p.delayEnd {
		ctx = w.delaying(ctx, kmsg.EndTxn, p.crash)
	}
	if !p.commit {
		w.x.row(check.Aborted, name, "")
		return w.cl.EndTransaction(ctx, kgo.TryAbort)
	}
	w.x.row(check.Commit, name, "")
	err = w.cl.EndTransaction(ctx, kgo.TryCommit)
	w.ended(w.id, name, err == nil, err)
	return err
}

// ended writes the outcome of a commit, if it is known. Applications take some errors for an abort.
func (w *writer) ended(who, name string, committed bool, err error) {
	switch {
	case committed:
		w.x.row(check.Committed, name, "")
		w.x.committed(who)
	case err == nil, errors.Is(err, kerr.InvalidTxnState), errors.Is(err, kerr.TransactionAbortable):
		w.x.row(check.Aborted, name, "")
	}
}

// fence gives the id to a successor, and lets the old client try to commit.
func (w *writer) fence(ctx context.Context, name string) error {
	successor, err := w.connect(ctx)
	if err != nil {
		return err
	}
	w.x.row(check.Aborted, name, check.Fenced)
	w.x.row(check.Commit, name, "")
	if w.cl.EndTransaction(ctx, kgo.TryCommit) == nil {
		w.x.row(check.Committed, name, "")
	}
	w.drop()
	w.cl = successor
	return nil
}

// copier reads mixedTopic in a consumer group, and writes a record for each that it gets. Its offsets
// are part of the transaction.
type copier struct {
	writer
	static  bool
	session *kgo.GroupTransactSession // of cl
}

// copy starts one. The successor of a static member gets its partitions without a rebalance.
func (x *transactions) copy(id string, static bool) {
	c := &copier{x: x, id: id, timeout: transactionTimeout, static: static}
	x.copying = true
	x.expect(copiersGroup)
	plans := []plan{commits, {commit: true, delayEnd: true}, aborts, commits, commits, {delayEnd: true}, commits, commits}
	plans = append(append(plans, plans...), plan{commit: true, delayEnd: true, crash: true})
	done := 0
	c.repeat(400*time.Millisecond, func(ctx context.Context, _ int) error {
		records, err := c.poll(ctx)
		if len(records) == 0 {
			return err
		}
		done++
		return c.transact(ctx, plans[done%len(plans)], records)
	})
}

func (c *copier) poll(ctx context.Context) (records []*kgo.Record, err error) {
	if c.cl == nil {
		opts := append(c.opts(), kgo.ConsumerGroup(copiersGroup), kgo.ConsumeTopics(mixedTopic.name), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(500*time.Millisecond),
			kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(500*time.Millisecond), kgo.RebalanceTimeout(transactionTimeout))
		if c.static {
			opts = append(opts, kgo.InstanceID(c.id))
		}
		if c.session, err = kgo.NewGroupTransactSession(opts...); err != nil {
			c.x.l.fatal("copier %s: %v", c.id, err)
			return nil, err
		}
		// Until its predecessor's transaction has ended, the offsets are unstable.
		c.cl = c.session.Client()
		if _, _, err := c.cl.ProducerID(ctx); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	return c.session.PollRecords(ctx, 200).Records(), nil // the client gets over errors by itself
}

func (c *copier) transact(ctx context.Context, p plan, records []*kgo.Record) error {
	if err := c.session.Begin(); err != nil {
		return err
	}
	name := c.x.name(c.id)
	var copies []loadTopic
	for _, r := range records {
		e := check.Record(check.Copy, r.Topic, r.Partition, r.Offset, string(r.Value))
		e.By = name
		c.x.l.log.Add(e)
		copies = append(copies, copiesTopic)
	}
	if err := c.send(ctx, name, copies[:1]...); err != nil {
		return err
	}
	c.deliver(name)
	if err := c.send(ctx, name, copies[1:]...); err != nil {
		return err
	}
	if p.delayEnd {
		ctx = c.delaying(ctx, kmsg.EndTxn, p.crash)
	}
	if p.commit {
		c.x.row(check.Commit, name, "")
	}
	committed, err := c.session.End(ctx, kgo.TransactionEndTry(p.commit))
	// If the session has chosen to abort, INVALID_TXN_STATE says nothing about a commit.
	if err == nil {
		c.ended(copiersGroup, name, committed, nil)
	}
	return err
}

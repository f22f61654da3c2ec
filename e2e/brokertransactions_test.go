//go:build e2e

package e2e

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/broker/examine"
	"lockstep/kafkawire"
)

// oneBroker is Kafka without a node, and the clients that a node has for it.
type oneBroker struct {
	*harness.Broker
	t      *testing.T
	cfg    broker.Config
	admin  *broker.Admin
	reader *broker.Reader
}

const markedTopic = "marked"

// What transactions rely on in Kafka: the examination with its setting and permissions, and markers that are
// written exactly once.
func TestBrokerTransactions(t *testing.T) {
	k := harness.MakeBroker(t, harness.RunDir(t), 1)
	k.Settings = []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"}
	ctx, cancel := context.WithTimeout(t.Context(), harness.BrokerReady)
	defer cancel()
	b := &oneBroker{Broker: k, t: t, cfg: broker.Config{BootstrapServer: k.Addr()}}
	b.must(k.Format(ctx))
	b.must(k.Start(ctx))
	b.admin, b.reader = broker.NewAdmin(b.cfg), broker.NewReader(b.cfg)
	defer b.admin.Close()
	defer b.reader.Close()
	_, err := b.admin.CreateTopic(ctx, markedTopic, 1, nil)
	b.must(err)

	b.examination()
	b.markersExactlyOnce()
	b.restoredVerification()
}

func (b *oneBroker) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *oneBroker) await(what string, cond func() bool) {
	b.t.Helper()
	harness.WaitFor(b.t, what, time.Minute, func(context.Context) error {
		if !cond() {
			return errors.New("not yet")
		}
		return nil
	})
}

// examineUntil examines until the broker has passed, or has failed for a reason with these words.
func (b *oneBroker) examineUntil(who int32, says string) {
	b.t.Helper()
	e := examine.NewTransactions(b.cfg, who)
	b.await("an examination that says: "+says, func() bool {
		found, again := e.Examine(b.t.Context(), &broker.Profile{AppendMode: broker.Pipelined})
		b.t.Logf("examiner %d: %+v", who, found)
		if found.Examined && !found.Able && !again {
			b.t.Fatal("Kafka has a defect")
		}
		return found.Examined && found.Able == (says == "") && strings.Contains(found.Reason, says)
	})
}

func (b *oneBroker) verifies() bool {
	b.t.Helper()
	settings, err := b.admin.Settings(b.t.Context(), 1)
	b.must(err)
	return settings[broker.Verification] == "true"
}

// deny takes a right from every client, and returns a function that grants it again.
func (b *oneBroker) deny(kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) (grant func()) {
	b.t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	b.must(err)
	b.t.Cleanup(c.Close)
	all := kmsg.CreateACLsRequestCreation{ResourceType: kind, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:*", Host: "*", Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAllow}
	but := all
	but.Operation, but.PermissionType = op, kmsg.ACLPermissionTypeDeny
	resp, err := (&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{all, but}}).RequestWith(b.t.Context(), c)
	b.must(err)
	b.must(kerr.ErrorForCode(resp.Results[1].ErrorCode))
	denials := &kmsg.DescribeACLsRequest{ResourceType: kind, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: op, PermissionType: kmsg.ACLPermissionTypeDeny}
	b.await("the ACL", func() bool {
		resp, err := denials.RequestWith(b.t.Context(), c)
		return err == nil && len(resp.Resources) > 0
	})
	return func() {
		_, err := (&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: kind, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: op, PermissionType: kmsg.ACLPermissionTypeDeny}}}).RequestWith(b.t.Context(), c)
		b.must(err)
	}
}

func (b *oneBroker) examination() {
	found, _ := examine.NewTransactions(b.cfg, examine.ByDoctor).Examine(b.t.Context(), &broker.Profile{AppendMode: broker.Pipelined})
	if found != (broker.TransactionSupport{}) || !b.verifies() {
		b.t.Fatalf("the doctor found %+v, or changed the setting", found)
	}
	grant := b.deny(kmsg.ACLResourceTypeCluster, "kafka-cluster", kmsg.ACLOperationAlterConfigs)
	b.examineUntil(examine.ByDoctor, broker.Verification+"=false")
	b.examineUntil(examine.ByNode, broker.Verification+"=false")
	grant()
	grant = b.deny(kmsg.ACLResourceTypeTransactionalId, kafkawire.ApplierTransactionalID, kmsg.ACLOperationWrite)
	b.examineUntil(examine.ByNode, "WRITE on the transactional id")
	grant()
	b.examineUntil(examine.ByNode, "")
	b.examineUntil(examine.ByDoctor, "")
	if b.verifies() {
		b.t.Fatal("the broker still verifies")
	}
}

// send appends on a connection of its own.
func (b *oneBroker) send(a broker.Append) (r broker.Result, doubts bool) {
	appender := broker.NewAppender(b.cfg)
	defer appender.Close()
	s, err := appender.Session(b.t.Context())
	if err != nil {
		return broker.Result{Err: err}, false
	}
	answer := make(chan broker.Result, 1)
	a.Topic = markedTopic
	s.Append(a, func(r broker.Result) { answer <- r })
	return <-answer, len(appender.Doubts()) > 0
}

func firstBatchOf(w partlog.Writer) broker.Append {
	_, epoch := w.MarkerEpochs(0) // the coordinator epoch of attempt 0 is the epoch of the records
	raw := kafkawire.AppendFiller(nil, 1, w.Producer, int16(epoch), 0)
	kafkawire.MarkTransactional(raw)
	return broker.Append{Head: [kafkawire.BatchHeaderLen]byte(raw), Body: raw[kafkawire.BatchHeaderLen:]}
}

// race sends all attempts of a marker at once, and returns those that were written.
func (b *oneBroker) race(w partlog.Writer, except int) (written []int) {
	var results [partlog.MarkerAttempts]broker.Result
	var wg sync.WaitGroup
	for i := range results {
		m := &broker.Marker{Producer: w.Producer, Commit: w.Turn%2 == 0}
		if m.ProducerEpoch, m.CoordinatorEpoch = w.MarkerEpochs(i); i != except {
			wg.Go(func() { results[i], _ = b.send(broker.Append{Marker: m}) })
		}
	}
	wg.Wait()
	for i, r := range results {
		b.must(r.Err)
		switch {
		case i == except, r.Code == kerr.InvalidProducerEpoch.Code, r.Code == kerr.TransactionCoordinatorFenced.Code:
		case r.Code == 0:
			written = append(written, i)
		default:
			b.t.Fatalf("attempt %d of turn %d: %+v", i, w.Turn, r)
		}
	}
	return written
}

func (b *oneBroker) markersExactlyOnce() {
	const turns = 30
	w, winner := partlog.NewWriter(1), 0
	for turn := range int16(turns) {
		w.Turn = turn
		if r, _ := b.send(firstBatchOf(w)); r.Err != nil || r.Code != 0 || r.BaseOffset != 2*int64(turn) {
			b.t.Fatalf("turn %d: %+v", turn, r)
		}
		written := b.race(w, -1)
		if len(written) != 1 {
			b.t.Fatalf("turn %d: attempts %v were written", turn, written)
		}
		winner = written[0]
	}
	b.Kill9(b.t)
	b.Restart(b.t)
	b.examineUntil(examine.ByNode, "")
	b.await("the log", func() bool {
		stable, err := b.reader.StableOffset(b.t.Context(), markedTopic, 0)
		return err == nil && stable == 2*turns
	})
	if written := b.race(w, winner); len(written) > 0 {
		b.t.Fatalf("after the kill attempts %v were written beside %d", written, winner)
	}
}

func (b *oneBroker) restoredVerification() {
	b.must(b.admin.RestoreVerification(b.t.Context()))
	next := uint64(1)
	b.await("a batch that the broker verifies", func() bool {
		next++
		r, doubts := b.send(firstBatchOf(partlog.NewWriter(next)))
		return r.Code != 0 && doubts
	})
	b.examineUntil(examine.ByNode, "")
	if r, _ := b.send(firstBatchOf(partlog.NewWriter(next))); r.Err != nil || r.Code != 0 {
		b.t.Fatalf("after the next examination: %+v", r)
	}
}

//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const lateTries = 12

// TestLateEndTxn delays every commit of every client library until the next transaction has
// written a record; the client then aborts that one. No aborted record may be published.
//
// The same is done to a plain broker in the first transaction protocol, which publishes one
// each time (KAFKA-17754). That shows that the test can see the fault.
func TestLateEndTxn(t *testing.T) {
	clients := setUpClients(t, harness.RunDir(t))
	// These have no next transaction: kcat makes one a run, and kafkajs repeats no EndTxn.
	clients = slices.DeleteFunc(clients, func(cl *compatClient) bool { return cl.name == "kcat" || cl.name == "kafkajs" })
	t.Run("lockstep", func(t *testing.T) { lateAtNodes(t, clients) })
	t.Run("kafka", func(t *testing.T) { lateAtKafka(t, clients) })
}

func lateAtNodes(t *testing.T, clients []*compatClient) {
	f := newLateFront(t)
	var fronts []string
	c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: func(n *harness.Node) []string {
		fronts = append(fronts, f.before(t, n.KafkaAddr()))
		return []string{"advertised_listeners=PLAINTEXT://" + fronts[len(fronts)-1]}
	}})
	for _, cl := range clients {
		t.Run(requestsName(cl), func(t *testing.T) {
			x := transacted{topic: requestsName(cl), pairs: lateTries}
			c.CreateTopic(c.Node(1), x.topic, 2)
			if err := f.run(t.Context(), cl, x, fronts, kerr.NotCoordinator.Code); err != nil {
				t.Error(err)
			}
			l, err := settledLog(t.Context(), c, x.topic, 2)
			if err = errors.Join(err, x.check(l)); err != nil {
				t.Error(err)
			}
			t.Logf("%d delayed commits published %d aborted records", len(f.triesOf(x.topic)), x.published(l))
		})
	}
	c.Verify()
}

func lateAtKafka(t *testing.T, clients []*compatClient) {
	f := newLateFront(t)
	b := harness.MakeBroker(t, filepath.Join(harness.RunDir(t), "kafka"), 1)
	front := f.before(t, b.Addr())
	b.Settings = []string{"advertised.listeners=PLAINTEXT://" + front}
	harness.StartBrokers(t, b)
	if err := firstProtocol(t.Context(), b.Addr()); err != nil {
		t.Fatal(err)
	}
	for _, cl := range clients {
		t.Run(requestsName(cl), func(t *testing.T) {
			x := transacted{topic: requestsName(cl), pairs: lateTries}
			if err := harness.CreateLocalTopic(t.Context(), b.Addr(), x.topic, 2); err != nil {
				t.Fatal(err)
			}
			if err := f.run(t.Context(), cl, x, []string{front}, 0); err != nil {
				t.Fatal(err)
			}
			err := soon(t.Context(), time.Minute, func(ctx context.Context) error {
				l, err := readCommitted(ctx, b.Addr(), x.topic, 2)
				if n := x.published(l); err == nil && n != lateTries {
					err = fmt.Errorf("%d delayed commits published %d aborted records, want one each", lateTries, n)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%d delayed commits published %[1]d aborted records", lateTries)
		})
	}
}

// run has a client go through its transactions. Each delayed commit must have met an open
// transaction, and have got this code, or have been fenced by its epoch.
func (f *lateFront) run(ctx context.Context, cl *compatClient, x transacted, fronts []string, code int16) error {
	s := &session{cl: cl}
	_, err := s.do(ctx, 2*featureTime, "transact", x.args(fronts)...)
	if err := errors.Join(err, s.close()); err != nil {
		return err
	}
	tries := f.triesOf(x.topic)
	for i, try := range tries {
		if try.isSecondProtocol {
			code = kerr.ProducerFenced.Code
		}
		switch {
		case try.err != nil:
			return fmt.Errorf("delayed commit %d was not delivered: %w", i, try.err)
		case try.before != "Ongoing":
			return fmt.Errorf("delayed commit %d met a transaction in the state %q: nothing was shown", i, try.before)
		case try.code != code:
			return fmt.Errorf("delayed commit %d got %s, want %s", i, harness.CodeName(try.code), harness.CodeName(code))
		}
	}
	if len(tries) != x.pairs {
		return fmt.Errorf("%d delayed commits were delivered, want %d", len(tries), x.pairs)
	}
	return nil
}

// firstProtocol takes a broker back to the transaction protocol of Kafka 3, and has it make
// what it keeps transactions in.
func firstProtocol(ctx context.Context, addr string) error {
	if !strings.HasPrefix(kafkaVersion(), "3.") {
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.SetVersion(1)
		req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "transaction.version", MaxVersionLevel: 1, UpgradeType: 2}}
		resp, err := harness.RawCall[*kmsg.UpdateFeaturesResponse](ctx, addr, req)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
	}
	return (&harness.Side{Name: "kafka", Addr: addr}).Prepare(ctx)
}

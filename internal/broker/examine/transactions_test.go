package examine

import (
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

var passed = broker.TransactionSupport{Examined: true, Able: true}

// examineAgain examines until there is a result, as a node does.
func examineAgain(t *testing.T, addr string, who int32) (found broker.TransactionSupport, again bool) {
	t.Helper()
	e := NewTransactions(broker.Config{BootstrapServer: addr}, who)
	e.settingWait = 10 * time.Millisecond
	for range maxLost {
		if found, again = e.Examine(brokertest.Context(t), pipelined("")); found != (broker.TransactionSupport{}) || !again {
			break
		}
	}
	return found, again
}

// refuseWhile returns a code for each Produce for which code has one. The front of the embedded broker
// passes a marker on as a Produce without a transactional id.
func refuseWhile(c *kfake.Cluster, markers bool, code *atomic.Int32) {
	c.ControlKey(int16(kmsg.Produce), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		req := kreq.(*kmsg.ProduceRequest)
		if code.Load() == 0 || markers != (req.TransactionID == nil) {
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		resp.Topics = []kmsg.ProduceResponseTopic{{Topic: req.Topics[0].Topic,
			Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: int16(code.Load()), BaseOffset: -1}}}}
		return resp, nil, true
	})
}

// verify makes a broker verify transactions, and fail a change of that with the code in denial.
func verify(c *kfake.Cluster) (refusal, denial *atomic.Int32) {
	refusal, denial = new(atomic.Int32), new(atomic.Int32)
	refusal.Store(int32(kerr.NotEnoughReplicas.Code))
	refuseWhile(c, false, refusal)
	c.ControlKey(int16(kmsg.IncrementalAlterConfigs), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		req := kreq.(*kmsg.IncrementalAlterConfigsRequest)
		if code := int16(denial.Load()); code != 0 {
			resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
			resp.Resources = []kmsg.IncrementalAlterConfigsResponseResource{{ErrorCode: code}}
			return resp, nil, true
		}
		if r := req.Resources[0]; !req.ValidateOnly && r.ResourceName != "" && r.Configs[0].Name == broker.Verification && r.Configs[0].Value != nil {
			refusal.Store(0)
		}
		return nil, nil, false
	})
	return refusal, denial
}

func TestExamineTransactions(t *testing.T) {
	c, addr := brokertest.NewEmbedded(t)
	for i, end := range []int64{4, 6} { // the markers that a broker must turn down are sent once
		if found, again := examineAgain(t, addr, ByNode); found != passed || again {
			t.Fatalf("examination %d: %+v, again %t", i, found, again)
		}
		if log := c.PartitionInfo(transactionsTopic, 0); log.HighWatermark != end {
			t.Errorf("after examination %d the log ends at %d", i, log.HighWatermark)
		}
	}
	if found, _ := examineAgain(t, addr, ByDoctor); found != passed || c.TopicInfo(transactionsTopic+"-doctor") != nil {
		t.Errorf("doctor: %+v, or its topic is still there", found)
	}
	found, again := NewTransactions(broker.Config{}, ByNode).Examine(brokertest.Context(t), serial("weak"))
	if !found.Examined || found.Able || again {
		t.Errorf("serial mode: %+v, again %t", found, again)
	}
}

func TestVerificationIsTurnedOff(t *testing.T) {
	c, addr := brokertest.NewEmbedded(t)
	refusal, denial := verify(c)
	if found, _ := examineAgain(t, addr, ByDoctor); found != (broker.TransactionSupport{}) || refusal.Load() == 0 {
		t.Errorf("doctor: %+v, or it changed the setting", found)
	}
	denial.Store(int32(kerr.ClusterAuthorizationFailed.Code))
	for _, who := range []int32{ByDoctor, ByNode} {
		if found, again := examineAgain(t, addr, who); !found.Examined || found.Able || !again || !strings.Contains(found.Reason, broker.Verification+"=false") {
			t.Errorf("denied to %d: %+v, again %t", who, found, again)
		}
	}
	denial.Store(0)
	a := newAdmin(t, addr)
	before, err := a.TopicDefaults(brokertest.Context(t))
	if found, _ := examineAgain(t, addr, ByNode); found != passed || err != nil {
		t.Fatalf("%+v, %v", found, err)
	}
	if after, err := a.TopicDefaults(brokertest.Context(t)); err != nil || !maps.Equal(before, after) {
		t.Errorf("the settings that nodes compare were %v, and are %v, %v", before, after, err)
	}
	for _, want := range []string{"false", "", ""} {
		settings, err := a.Settings(brokertest.Context(t), 0)
		if err = errors.Join(err, a.RestoreVerification(brokertest.Context(t))); err != nil || settings[broker.Verification] != want {
			t.Errorf("the setting is %q, want %q: %v", settings[broker.Verification], want, err)
		}
	}
}

// A missing right is named. When it is granted, the broker passes in spite of the transaction left open.
func TestExamineWithoutARight(t *testing.T) {
	for right, denied := range map[string]*kerr.Error{"WRITE on the transactional id": kerr.TransactionalIDAuthorizationFailed, "CLUSTER_ACTION": kerr.ClusterAuthorizationFailed} {
		c, addr := brokertest.NewEmbedded(t)
		code := new(atomic.Int32)
		code.Store(int32(denied.Code))
		refuseWhile(c, right == "CLUSTER_ACTION", code)
		for range 2 {
			if found, again := examineAgain(t, addr, ByNode); !found.Examined || found.Able || !again || !strings.Contains(found.Reason, right) {
				t.Errorf("%s: %+v, again %t", right, found, again)
			}
		}
		if end := c.PartitionInfo(transactionsTopic, 0).HighWatermark; end > 1 {
			t.Errorf("%s: the log grows: it ends at %d", right, end)
		}
		code.Store(0)
		if found, _ := examineAgain(t, addr, ByNode); found != passed {
			t.Errorf("with %s: %+v", right, found)
		}
	}
}

// A broker that is in trouble has not failed.
func TestExamineTransactionsInVain(t *testing.T) {
	c, addr := brokertest.NewEmbedded(t)
	code := new(atomic.Int32)
	code.Store(int32(kerr.KafkaStorageError.Code))
	refuseWhile(c, false, code)
	if found, again := examineAgain(t, addr, ByNode); found.Examined || !again || !strings.Contains(found.Reason, "KAFKA_STORAGE_ERROR") {
		t.Errorf("%+v, again %t", found, again)
	}
}

// falsify edits a broker's responses of one kind.
func falsify[R kmsg.Response](t *testing.T, addr string, kind func() R, edit func(R) bool) string {
	r := brokertest.NewRelay(t, addr)
	r.EditResponses(func(frame []byte) []byte {
		resp := kind()
		correlation, body, err := kafkawire.ParseResponseHeader(resp.Key(), resp.GetVersion(), frame[4:])
		if err != nil || resp.ReadFrom(body) != nil || len(kafkawire.AppendResponse(nil, resp.Key(), resp.GetVersion(), 0, resp)) != len(frame) || !edit(resp) {
			return frame
		}
		return kafkawire.AppendResponse(nil, resp.Key(), resp.GetVersion(), correlation, resp)
	})
	return r.Addr()
}

func TestExamineFindsDefects(t *testing.T) {
	fetches := func(edit func(*kmsg.FetchResponseTopicPartition)) func(string) string {
		return func(addr string) string {
			return falsify(t, addr, func() *kmsg.FetchResponse { return &kmsg.FetchResponse{Version: 12} }, func(r *kmsg.FetchResponse) bool {
				if len(r.Topics) != 1 || r.Topics[0].Topic != transactionsTopic {
					return false
				}
				edit(&r.Topics[0].Partitions[0])
				return true
			})
		}
	}
	markers := func(hidden *kerr.Error) func(string) string {
		return func(addr string) string {
			return falsify(t, addr, func() *kmsg.WriteTxnMarkersResponse { return &kmsg.WriteTxnMarkersResponse{Version: 1} }, func(r *kmsg.WriteTxnMarkersResponse) bool {
				if len(r.Markers) != 1 || len(r.Markers[0].Topics) != 1 || r.Markers[0].Topics[0].Partitions[0].ErrorCode != hidden.Code {
					return false
				}
				r.Markers[0].Topics[0].Partitions[0].ErrorCode = 0
				return true
			})
		}
	}
	for _, c := range []struct {
		says   string
		broker func(addr string) string
	}{
		{"INVALID_TXN_STATE", func(string) string { _, bare := brokertest.New(t); return bare }},
		{"epochs is too low", markers(kerr.InvalidProducerEpoch)},
		{"epochs is too low", markers(kerr.TransactionCoordinatorFenced)},
		{"with an open transaction", fetches(func(p *kmsg.FetchResponseTopicPartition) { p.LastStableOffset = p.HighWatermark })},
		{"aborted transactions", fetches(func(p *kmsg.FetchResponseTopicPartition) { p.AbortedTransactions = nil })},
	} {
		_, addr := brokertest.NewEmbedded(t)
		if found, again := examineAgain(t, c.broker(addr), ByNode); !found.Examined || found.Able || again || !strings.Contains(found.Reason, c.says) {
			t.Errorf("want %q: %+v, again %t", c.says, found, again)
		}
	}
}

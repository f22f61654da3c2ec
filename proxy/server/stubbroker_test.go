package server

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// secret is in all that a client without permissions must not learn.
const secret = "secret"

// stubBroker is a broker without records. It authenticates as Kafka does, allows everything, and
// can be told to serve one API otherwise.
type stubBroker struct {
	brokerKind
	addr string

	fault      atomic.Pointer[fault]
	clusterOps atomic.Int32
	principal  atomic.Pointer[kmsg.CreateDelegationTokenResponse]

	mu      sync.Mutex
	asked   []kmsg.Key // for a permission, each once
	changes []string   // what was sent that would change a broker
}

// brokerKind is a listener of a broker.
type brokerKind struct {
	tls  *tls.Config
	sasl bool
}

// fault is what the broker does in place of serving an API.
type fault struct {
	key            kmsg.Key
	code           int16
	hangUp, silent bool
}

func newStubBroker(t testing.TB, kind brokerKind) *stubBroker {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &stubBroker{brokerKind: kind, addr: ln.Addr().String()}
	b.clusterOps.Store(rights.AllOfCluster)
	b.principal.Store(&kmsg.CreateDelegationTokenResponse{ErrorCode: kerr.InvalidPrincipalType.Code, PrincipalType: "User", PrincipalName: "alice"})
	if kind.tls != nil {
		ln = tls.NewListener(ln, kind.tls)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for nc, err := ln.Accept(); err == nil; nc, err = ln.Accept() {
			wg.Go(func() { b.serve(nc) })
		}
	})
	t.Cleanup(func() { ln.Close(); wg.Wait() }) // after the node has closed its connections
	return b
}

// stubSession is a connection's state in Kafka's SaslServerAuthenticator.
type stubSession struct {
	loggedIn, exchanging bool
}

func (b *stubBroker) serve(nc net.Conn) {
	defer nc.Close()
	s := &stubSession{loggedIn: !b.sasl}
	for {
		frame, err := wiretest.ReadResponseFrame(nc, 256<<20)
		if err != nil {
			return
		}
		h, body, _ := kafkawire.ParseRequestHeader(frame) // of APIs that clients may not send, too
		req := kmsg.RequestForKey(h.Key)
		req.SetVersion(h.Version)
		if req.ReadFrom(body) != nil {
			panic(fmt.Sprintf("the node sent a malformed %s", kmsg.NameForKey(h.Key)))
		}
		resp, open := b.answer(s, req)
		if !open {
			return
		}
		if resp != nil {
			_, _ = nc.Write(kafkawire.AppendResponse(nil, h.Key, h.Version, h.CorrelationID, resp)) // the next read fails, too
		}
	}
}

func (b *stubBroker) answer(s *stubSession, req kmsg.Request) (resp kmsg.Response, open bool) {
	switch key := kmsg.Key(req.Key()); {
	case isSASL(req.Key()):
		return b.authenticate(s, req), true
	case s.exchanging: // Kafka closes the connection next, but the node may not have seen that yet
		return answerWith(req, kerr.IllegalSaslState.Code, 0), true
	case !s.loggedIn:
		return nil, false
	case key == kmsg.CreateDelegationToken:
		told := *b.principal.Load()
		return &told, true
	case b.note(req):
		if f := b.fault.Load(); f != nil && f.key == key {
			if f.hangUp || f.silent {
				return nil, f.silent
			}
			return answerWith(req, f.code, b.clusterOps.Load()), true
		}
	}
	return answerWith(req, 0, b.clusterOps.Load()), true
}

// authenticate does what the client's token says: "CODE ANSWER LIFETIME". A response of "more" or a
// SCRAM challenge does not end the exchange.
func (b *stubBroker) authenticate(s *stubSession, req kmsg.Request) kmsg.Response {
	step, isStep := req.(*kmsg.SASLAuthenticateRequest)
	if !b.sasl || isStep != s.exchanging {
		return client.CodeResponse(req, kerr.IllegalSaslState.Code)
	}
	if s.exchanging = true; !isStep {
		return req.ResponseKind()
	}
	resp, answer := new(kmsg.SASLAuthenticateResponse), ""
	if _, err := fmt.Sscanf(string(step.SASLAuthBytes), "%d %q %d", &resp.ErrorCode, &answer, &resp.SessionLifetimeMillis); err != nil {
		panic(err)
	}
	resp.SASLAuthBytes = []byte(answer)
	if resp.ErrorCode == 0 && (answer == "" || strings.HasPrefix(answer, "v=")) {
		s.loggedIn, s.exchanging = true, false
	}
	return resp
}

// note records a request, and reports whether Kafka would check a permission for it.
func (b *stubBroker) note(req kmsg.Request) bool {
	harmless := true
	switch q := req.(type) {
	case *kmsg.MetadataRequest:
		if len(q.Topics) == 0 && !q.IncludeClusterAuthorizedOperations {
			return false
		}
		harmless = !q.AllowAutoTopicCreation && q.Version >= 4
	case *kmsg.CreateTopicsRequest:
		harmless = q.ValidateOnly
	case *kmsg.AlterConfigsRequest:
		harmless = q.ValidateOnly
	case *kmsg.IncrementalAlterConfigsRequest:
		harmless = q.ValidateOnly
	case *kmsg.AlterClientQuotasRequest:
		harmless = q.ValidateOnly
	case *kmsg.OffsetDeleteRequest:
		harmless = len(q.Topics) == 0
	case *kmsg.DeleteACLsRequest:
		harmless = len(q.Filters) == 1 && q.Filters[0].Principal != nil && strings.HasPrefix(*q.Filters[0].Principal, "\x00")
	case *kmsg.HeartbeatRequest:
		harmless = q.MemberID == ""
	case *kmsg.EndTxnRequest:
		harmless = q.ProducerID == -1
	case *kmsg.InitProducerIDRequest:
		harmless = q.TransactionalID == nil
	case *kmsg.FetchRequest, *kmsg.ListOffsetsRequest, *kmsg.OffsetForLeaderEpochRequest:
	default:
		harmless = strings.HasPrefix(kmsg.NameForKey(req.Key()), "Describe")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !harmless {
		b.changes = append(b.changes, kmsg.NameForKey(req.Key()))
	}
	if key := kmsg.Key(req.Key()); !slices.Contains(b.asked, key) {
		b.asked = append(b.asked, key)
	}
	return true
}

// take returns what was asked and what was changed since the last call.
func (b *stubBroker) take() (asked []kmsg.Key, changes []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	asked, changes, b.asked, b.changes = b.asked, b.changes, nil, nil
	return asked, changes
}

// answerWith has one code for all that a request names, as Kafka's getErrorResponse.
func answerWith(req kmsg.Request, code int16, clusterOps int32) kmsg.Response {
	switch q := req.(type) {
	case *kmsg.MetadataRequest:
		return stubMetadata(q, code, clusterOps)
	case *kmsg.DescribeConfigsRequest:
		return &kmsg.DescribeConfigsResponse{Resources: each(q.Resources, func(r kmsg.DescribeConfigsRequestResource) kmsg.DescribeConfigsResponseResource {
			return kmsg.DescribeConfigsResponseResource{ErrorCode: code, ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		})}
	case *kmsg.AlterConfigsRequest:
		return &kmsg.AlterConfigsResponse{Resources: each(q.Resources, func(r kmsg.AlterConfigsRequestResource) kmsg.AlterConfigsResponseResource {
			return kmsg.AlterConfigsResponseResource{ErrorCode: code, ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		})}
	case *kmsg.IncrementalAlterConfigsRequest:
		return &kmsg.IncrementalAlterConfigsResponse{Resources: each(q.Resources, func(r kmsg.IncrementalAlterConfigsRequestResource) kmsg.IncrementalAlterConfigsResponseResource {
			return kmsg.IncrementalAlterConfigsResponseResource{ErrorCode: code, ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		})}
	case *kmsg.AlterClientQuotasRequest:
		return &kmsg.AlterClientQuotasResponse{Entries: each(q.Entries, func(e kmsg.AlterClientQuotasRequestEntry) kmsg.AlterClientQuotasResponseEntry {
			return kmsg.AlterClientQuotasResponseEntry{ErrorCode: code, Entity: each(e.Entity, func(p kmsg.AlterClientQuotasRequestEntryEntity) kmsg.AlterClientQuotasResponseEntryEntity {
				return kmsg.AlterClientQuotasResponseEntryEntity(p)
			})}
		})}
	case *kmsg.DeleteACLsRequest:
		return &kmsg.DeleteACLsResponse{Results: []kmsg.DeleteACLsResponseResult{{ErrorCode: code}}}
	case *kmsg.DescribeTransactionsRequest:
		return &kmsg.DescribeTransactionsResponse{TransactionStates: each(q.TransactionalIDs, func(id string) kmsg.DescribeTransactionsResponseTransactionState {
			return kmsg.DescribeTransactionsResponseTransactionState{ErrorCode: code, TransactionalID: id}
		})}
	case *kmsg.FetchRequest: // its error is that of each partition
		resp := client.CodeResponse(req, code).(*kmsg.FetchResponse)
		resp.ErrorCode = 0
		return resp
	case *kmsg.DescribeLogDirsRequest:
		if code == 0 {
			return &kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{{Dir: "/" + secret}}}
		}
	}
	return client.CodeResponse(req, code)
}

func stubMetadata(req *kmsg.MetadataRequest, code int16, clusterOps int32) *kmsg.MetadataResponse {
	resp, ops := kmsg.NewPtrMetadataResponse(), rights.NoOperations
	if code == 0 {
		resp.Brokers, resp.AuthorizedOperations, ops = []kmsg.MetadataResponseBroker{{NodeID: 7}}, clusterOps, rights.AllOfTopic
	}
	resp.Topics = each(req.Topics, func(t kmsg.MetadataRequestTopic) kmsg.MetadataResponseTopic {
		return kmsg.MetadataResponseTopic{Topic: t.Topic, ErrorCode: code, AuthorizedOperations: ops}
	})
	return resp
}

func each[From, To any](from []From, f func(From) To) []To {
	to := make([]To, len(from))
	for i := range from {
		to[i] = f(from[i])
	}
	return to
}

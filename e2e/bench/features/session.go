package features

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

const (
	// patience bounds one request, and timeoutMillis is the timeout that a request names.
	patience      = 4 * time.Minute
	timeoutMillis = 180_000
	// backoff is that of Java's clients.
	backoff = 100 * time.Millisecond
	brokers = 3
)

// Servers are the processes of one cluster. The methods fail the test if they do not succeed.
type Servers interface {
	// Await repeats probe until it returns nil.
	Await(what string, probe func(context.Context) error)
	// AwaitHealth returns when all replicas are complete, and each Raft group has its preferred leader.
	AwaitHealth()
	// AwaitRemoval returns when no broker has files of a topic whose name begins with prefix.
	AwaitRemoval(prefix string)
	// Command runs a command of lockstep, and returns its output.
	Command(args ...string) string
	// Doctor runs lockstep doctor, and returns the number of its findings.
	Doctor() int
	// Page returns a page of a node's admin port.
	Page(path string) string
}

// Cluster is Lockstep or the native cluster. Clients know its brokers as 1, 2 and 3.
type Cluster struct {
	Servers
	Seeds      []string // of a listener without a login, whose clients are super users
	LoginSeeds []string // of a listener with SASL/PLAIN, for the user admin
	topics     map[string]topic
}

// Session has the clients of one row on one cluster. They are closed when the row's test ends.
// Its methods are called from that test's goroutine, unless they return an error.
type Session struct {
	*Cluster
	t     testing.TB
	admin *kgo.Client
	turn  int32
	sent  sync.Map // the API keys of all requests so far
}

// NewSession returns a session that is connected to each broker.
func NewSession(t testing.TB, c *Cluster) *Session {
	s := &Session{Cluster: c, t: t}
	s.admin = s.client(kgo.MetadataMinAge(10 * time.Second))
	for range brokers {
		s.askNext(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
		// franz-go has a second connection for requests with a timeout.
		s.askAt(s.turn, &kmsg.DeleteRecordsRequest{})
	}
	s.sent.Clear()
	return s
}

// OnBrokerWrite is a hook of franz-go.
func (s *Session) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	s.sent.LoadOrStore(kmsg.Key(key), true)
}

// WantSent fails the test unless the session's clients have used each of the APIs.
func (s *Session) WantSent(apis []kmsg.Key) {
	for _, key := range apis {
		if _, ok := s.sent.Load(key); !ok {
			s.t.Errorf("the row claims to cover %s, but has sent no such request", key.Name())
		}
	}
}

func (s *Session) options(more ...kgo.Opt) []kgo.Opt {
	return slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(s.Seeds...),
		kgo.WithHooks(s),
		kgo.DisableClientMetrics(),
		kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MaxBufferedRecords(100_000),
		kgo.UnknownTopicRetries(-1),
		kgo.MetadataMinAge(backoff),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }),
		kgo.RequestRetries(300),
		kgo.RequestTimeoutOverhead(2 * time.Minute),
	}, more)
}

func (s *Session) client(more ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(s.options(more...)...)
	s.must(err)
	s.t.Cleanup(cl.Close)
	return cl
}

// clients returns n clients, so that n requests can be under way on connections of their own.
func (s *Session) clients(n int) []*kgo.Client {
	all := make([]*kgo.Client, n)
	for i := range all {
		all[i] = s.client()
	}
	return all
}

func (s *Session) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// together calls f for 0 to n-1 at the same time.
func (s *Session) together(n int, f func(i int) error) {
	s.t.Helper()
	var all errgroup.Group
	for i := range n {
		all.Go(func() error { return f(i) })
	}
	s.must(all.Wait())
}

// ask sends a request to the coordinators or the leaders that franz-go finds for it.
func (s *Session) ask(req kmsg.Request) kmsg.Response {
	s.t.Helper()
	resp, err := send(s.admin, req)
	s.must(err)
	return resp
}

// askAt sends a request to one broker. An error in the response is not retried.
func (s *Session) askAt(id int32, req kmsg.Request, allowed ...int16) kmsg.Response {
	s.t.Helper()
	resp, err := send(s.admin.Broker(int(id)), req, allowed...)
	s.must(err)
	return resp
}

// askNext sends requests to the brokers in turn, because Java's admin client sends configs, ACLs and quotas to any of them.
func (s *Session) askNext(req kmsg.Request, allowed ...int16) kmsg.Response {
	s.t.Helper()
	s.turn = s.turn%brokers + 1
	return s.askAt(s.turn, req, allowed...)
}

// controller returns the broker to which clients send changes of topics.
func (s *Session) controller() int32 {
	return s.ask(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).(*kmsg.MetadataResponse).ControllerID
}

// awaitEverywhere returns when each broker's response to req passes check. Kafka's controller responds before the brokers know of a change.
func (s *Session) awaitEverywhere(req kmsg.Request, check func(kmsg.Response) error) {
	for id := 1; id <= brokers; id++ {
		s.Await(fmt.Sprintf("the change in %s at broker %d", kmsg.NameForKey(req.Key()), id), func(context.Context) error {
			resp, err := send(s.admin.Broker(id), req)
			if err != nil {
				return err
			}
			return check(resp)
		})
	}
}

// repeating is the operation of a request that changes nothing. Its response must have n items in the lists of that name.
func (s *Session) repeating(ask func(kmsg.Request) kmsg.Response, req kmsg.Request, list string, n int) Operation {
	return Operation{Timed: func() { s.must(wantItems(ask(req), list, n)) }}
}

// inTurn is askNext for a request that allows no error.
func (s *Session) inTurn(req kmsg.Request) kmsg.Response { return s.askNext(req) }

var lastNumber atomic.Int64

// freshName returns a name that has not been used in this run. No such name is a prefix of another.
func freshName() string { return fmt.Sprintf("fresh%d.", lastNumber.Add(1)) }

func numbered(prefix string, n int) []string {
	return each(upTo(n), func(i int32) string { return fmt.Sprint(prefix, i) })
}

func upTo(n int) []int32 {
	all := make([]int32, n)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

func each[From, To any](all []From, convert func(From) To) []To {
	converted := make([]To, len(all))
	for i, item := range all {
		converted[i] = convert(item)
	}
	return converted
}

package broker

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

// meteredNetwork counts connections and requests, and delays each request, so that callers queue up as at a real broker.
type meteredNetwork struct {
	Network
	ctx context.Context

	mu       sync.Mutex
	dials    int
	requests map[kmsg.Key]int
	poison   string                     // a request that contains it ends its connection
	held     map[kmsg.Key]chan struct{} // these requests wait until the channel is closed
}

func meteredBroker(t *testing.T) (*Admin, *meteredNetwork) {
	_, host := brokertest.Simulated(t)
	n := &meteredNetwork{Network: host, ctx: t.Context(), requests: make(map[kmsg.Key]int), held: make(map[kmsg.Key]chan struct{})}
	a := NewAdmin(Config{BootstrapServer: brokertest.SimulatedAddr, Network: n})
	t.Cleanup(func() { _ = a.Close() })
	return a, n
}

func (n *meteredNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	n.dials++
	n.mu.Unlock()
	conn, err := n.Network.Dial(ctx, address)
	return meteredConn{conn, n}, err
}

// hold delays the requests of some APIs until release is called.
func (n *meteredNetwork) hold(keys ...kmsg.Key) (release func()) {
	released := make(chan struct{})
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, key := range keys {
		n.held[key] = released
	}
	return func() { close(released) }
}

// takeCounts returns the requests since its last call.
func (n *meteredNetwork) takeCounts() map[kmsg.Key]int {
	n.mu.Lock()
	defer n.mu.Unlock()
	counts := n.requests
	n.requests = make(map[kmsg.Key]int)
	return counts
}

type meteredConn struct {
	net.Conn
	n *meteredNetwork
}

func (c meteredConn) Write(frame []byte) (int, error) {
	key := kmsg.Key(binary.BigEndian.Uint16(frame[4:]))
	c.n.mu.Lock()
	c.n.requests[key]++
	held := c.n.held[key]
	poisoned := c.n.poison != "" && bytes.Contains(frame, []byte(c.n.poison))
	c.n.mu.Unlock()

	watch.Pause(c.n.ctx, 10*time.Millisecond)
	if held != nil {
		<-held
	}
	if poisoned {
		_ = c.Close()
	}
	return c.Conn.Write(frame)
}

// atOnce calls do for n topics at the same time, and returns the errors by topic.
func atOnce(n int, do func(topic string) error) map[string]error {
	var mu sync.Mutex
	failed := make(map[string]error)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			topic := fmt.Sprintf("topic-%03d", i)
			if err := do(topic); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed[topic] = err
			}
		})
	}
	all.Wait()
	return failed
}

func second[T any](_ T, err error) error { return err }

func mustCreateTopics(t *testing.T, a *Admin, n int) {
	t.Helper()
	failed := atOnce(n, func(topic string) error { return second(a.CreateTopic(t.Context(), topic, 1, nil)) })
	if len(failed) > 0 {
		t.Fatal(failed)
	}
}

func TestTopicsShareTheirRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, network := meteredBroker(t)
		ctx := t.Context()
		for _, step := range []struct {
			name string
			do   func(topic string) error
		}{
			{"validate", func(topic string) error { return a.ValidateTopic(ctx, topic, 1, nil) }},
			{"create", func(topic string) error { return second(a.CreateTopic(ctx, topic, 1, nil)) }},
			{"extend", func(topic string) error { return a.ExtendTopic(ctx, topic, 2) }},
			{"configure", func(topic string) error {
				return second(a.EnsureTopicConfig(ctx, topic, map[string]string{"retention.ms": "1" + topic[6:]}))
			}},
			{"read the config", func(topic string) error {
				own, err := a.OwnTopicConfig(ctx, topic)
				if err == nil && own["retention.ms"] != "1"+topic[6:] {
					err = fmt.Errorf("got the config %v", own)
				}
				return err
			}},
			{"list the producers", func(topic string) error { return second(a.Producers(ctx, topic, 2)) }},
			{"list the log directories", func(topic string) error { return second(a.LogDirs(ctx, topic, 2)) }},
			{"delete records", func(topic string) error { return second(a.DeleteRecords(ctx, topic, 1, 0)) }},
			{"delete", func(topic string) error { return a.DeleteTopic(ctx, topic) }},
		} {
			if failed := atOnce(300, step.do); len(failed) > 0 {
				t.Fatalf("%s: %v", step.name, failed)
			}
			for key, count := range network.takeCounts() {
				if count > 15 {
					t.Errorf("%s: 300 topics took %d %s requests", step.name, count, key.Name())
				}
			}
		}
		if network.dials > 4 {
			t.Errorf("%d connections were made", network.dials)
		}
	})
}

func TestSmallReadsShareTheirFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, network := meteredBroker(t)
		mustCreateTopics(t, a, 100)
		s := mustSession(t, newAppender(t, a.cfg))
		written := make(map[string][]byte)
		results := newCollector()
		for i := range 100 {
			topic := fmt.Sprintf("topic-%03d", i)
			written[topic] = makeBatch(0, 2, i)
			if i%50 == 7 {
				written[topic] = makeBatch(0, 2, smallFetch)
			}
			s.Append(appendOf(topic, 0, written[topic]), results.done(i))
		}
		for range 100 {
			results.next(t)
		}

		network.takeCounts()
		failed := atOnce(101, func(topic string) error {
			last, lastErr := a.logs.LastBatch(t.Context(), topic, 0, 2)
			first, _, firstErr := a.logs.Range(t.Context(), topic, 0, 0, 2, 1)
			if err := errors.Join(lastErr, firstErr); err != nil {
				return err
			}
			if !sameBatch(first, written[topic]) || !sameBatch(last, written[topic]) {
				return errors.New("got another batch")
			}
			return nil
		})
		if len(failed) != 1 || !errors.Is(failed["topic-100"], ErrNoTopic) {
			t.Errorf("only the missing topic should fail: %v", failed)
		}
		if n := network.takeCounts()[kmsg.Fetch]; n > 15 {
			t.Errorf("202 reads took %d requests", n)
		}
	})
}

func TestOneTopicDoesNotFailTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, network := meteredBroker(t)
		ctx := t.Context()
		mustCreateTopics(t, a, 1)

		failed := atOnce(50, func(topic string) error {
			if topic == "topic-020" {
				return second(a.CreateTopic(ctx, topic, 1, map[string]string{"retention.ms": strings.Repeat("9", 40_000)}))
			}
			return second(a.CreateTopic(ctx, topic, 1, nil))
		})
		if len(failed) != 2 || !HasCode(failed["topic-000"], kerr.TopicAlreadyExists) || !errors.Is(failed["topic-020"], kafkawire.ErrStringTooLong) {
			t.Errorf("only the existing topic and the one that cannot be encoded should fail to be created: %v", failed)
		}

		network.poison = "topic-030"
		failed = atOnce(50, func(topic string) error { return second(a.Topic(ctx, topic)) })
		if len(failed) != 2 || !errors.Is(failed["topic-020"], ErrNoTopic) || !errors.Is(failed["topic-030"], ErrConnLost) {
			t.Errorf("only the missing and the unreadable topic should fail to be described: %v", failed)
		}
	})
}

func TestTheSameChangeTwiceIsTwoChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := meteredBroker(t)
		failed := atOnce(5, func(string) error { return second(a.CreateTopic(t.Context(), "same", 1, nil)) })
		for _, err := range failed {
			if !HasCode(err, kerr.TopicAlreadyExists) {
				t.Error(err)
			}
		}
		if len(failed) != 4 {
			t.Errorf("%d of 5 creations of one topic failed", len(failed))
		}

		_ = a.Close()
		if err := a.DeleteTopic(t.Context(), "same"); !errors.Is(err, ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestAbandonedDeleteRecordsEndsBeforeItsTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, network := meteredBroker(t)
		release := network.hold(kmsg.DeleteRecords)
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.DeleteRecords(impatient, brokertest.Topic, 0, 0); !errors.Is(err, ErrConnLost) {
			t.Errorf("an abandoned DeleteRecords returned %v", err)
		}

		deleted := make(chan error, 1)
		go func() { deleted <- a.DeleteTopic(t.Context(), brokertest.Topic) }()
		watch.Pause(t.Context(), time.Second)
		if network.takeCounts()[kmsg.DeleteTopics] > 0 {
			t.Error("the topic was deleted while a DeleteRecords for its name was on its way")
		}
		release()
		if err := <-deleted; err != nil {
			t.Error(err)
		}
	})
}

func TestTheBrokerAsAWholeDoesNotWaitForTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, network := meteredBroker(t)
		ctx := t.Context()
		release := network.hold(kmsg.Metadata, kmsg.DescribeConfigs, kmsg.DeleteRecords, kmsg.CreateTopics)
		var topics sync.WaitGroup
		topics.Go(func() { _, _ = a.Topic(ctx, brokertest.Topic) })
		topics.Go(func() { _, _ = a.OwnTopicConfig(ctx, brokertest.Topic) })
		topics.Go(func() { _, _ = a.DeleteRecords(ctx, brokertest.Topic, 0, 0) })
		topics.Go(func() { _, _ = a.CreateTopic(ctx, "new", 1, nil) })
		watch.Pause(ctx, time.Second)
		network.mu.Lock()
		clear(network.held) // the requests that are held stay so
		network.mu.Unlock()

		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		err := errors.Join(second(a.ApiVersions(soon)), second(a.Authorizer(soon)), second(a.IsApacheKafka(soon)),
			second(a.CheckSettings(soon)), second(a.coordinatorTopic(soon, brokertest.Topic)))
		if err != nil {
			t.Error(err)
		}
		release()
		topics.Wait()
	})
}

// Each topic that is copied as segment files asks for the broker's release and its defaults.
func TestTopicsShareTheirQuestionsAboutTheBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := meteredBroker(t)
		ctx := t.Context()
		var topics sync.WaitGroup
		for range 300 {
			topics.Go(func() {
				if err := errors.Join(second(a.ApiVersions(ctx)), second(a.TopicDefaults(ctx))); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()

		began := time.Now()
		if _, err := a.Authorizer(ctx); err != nil || time.Since(began) > time.Second {
			t.Errorf("asking for the authorizer took %s: %v", time.Since(began), err)
		}
		topics.Wait()
	})
}

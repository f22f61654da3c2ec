package leaderendpoint

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/broker/batchframe"
	"lockstep/kafkawire"
)

// scene is a follower of the partition orders, whose log ends at offset 10, and a session of that partition.
type scene struct {
	*follower
	endpoint *Endpoint
	log      *followerLog
	session  *Session
	wake     chan struct{}
}

func inScene(t *testing.T, run func(s *scene)) {
	synctest.Test(t, func(t *testing.T) {
		e := newTestServer(t)
		s := &scene{follower: connect(t, e), endpoint: e, wake: make(chan struct{}, 1)}
		s.log = s.add(orders, 10)
		s.ask(s.request())
		s.next()
		s.session = s.open(orders)()
		run(s)
	})
}

// open begins to open a session. The result returns it, or nil if it is not open yet.
func (s *scene) open(p broker.Partition) func() *Session {
	var opened atomic.Pointer[Session]
	go func() {
		session, _ := s.endpoint.Open(s.t.Context(), p, s.wake)
		opened.Store(session)
	}()
	synctest.Wait()
	return opened.Load
}

func (s *scene) offer(mayWait bool, offsets ...int64) {
	for _, offset := range offsets {
		s.session.Offer([]Batch{batchAt(s.t, offset, 10)}, mayWait)
	}
}

func (s *scene) wantStored(wantEnd int64, wantErr error) {
	s.t.Helper()
	if end, err := s.session.Stored(); end != wantEnd || !errors.Is(err, wantErr) {
		s.t.Errorf("the session has %d and %v, want %d and %v", end, err, wantEnd, wantErr)
	}
}

func TestBatchesAreStoredOnlyByTheNextRequest(t *testing.T) {
	inScene(t, func(s *scene) {
		s.session.Offer([]Batch{batchAt(s.t, 10, 10), batchAt(s.t, 11, 8<<10), batchAt(s.t, 500, 10)}, false)
		synctest.Wait()
		if len(s.responses) != 1 || len(s.wake) != 0 {
			s.t.Fatalf("%d responses, and %d signals", len(s.responses), len(s.wake))
		}
		s.wantStored(10, nil)

		s.next()
		s.wantStored(501, nil)
		if !slices.Equal(s.log.bases, []int64{10, 11, 500}) || len(s.wake) != 1 {
			s.t.Errorf("the follower has %v, and the session's owner %d signals", s.log.bases, len(s.wake))
		}
	})
}

func TestAbortEndsThePartitionsBatchesInAResponse(t *testing.T) {
	inScene(t, func(s *scene) {
		abort := batchAt(s.t, 11, 10)
		abort.IsAbort = true
		s.session.Offer([]Batch{batchAt(s.t, 10, 10), abort, batchAt(s.t, 12, 10)}, false)
		s.next()
		s.wantStored(12, nil)
		s.next()
		s.wantStored(13, nil)
	})
}

func TestSessionEndsWhenTheFollowerHangs(t *testing.T) {
	inScene(t, func(s *scene) {
		s.offer(false, 10)
		<-time.After(s.endpoint.server.requestTimeout + time.Second)
		s.wantStored(10, errNotFetched)
	})
}

func TestSessionOpensAfterTheFollowerHasAHighWatermark(t *testing.T) {
	inScene(t, func(s *scene) {
		other := broker.Partition{TopicID: [16]byte{2}, Topic: "payments"}
		log := s.add(other, 77)
		began := time.Now()
		opened := s.open(other)
		s.next() // the request that was waiting ends, and the next one names the partition
		if opened() != nil {
			s.t.Fatal("the session is open before the follower has had a response")
		}
		s.next()
		if opened() == nil || log.highWatermark != 77 || time.Since(began) > 5*time.Millisecond {
			s.t.Fatalf("after %s, the session is %v, and the high watermark %d", time.Since(began), opened(), log.highWatermark)
		}
	})
}

func TestSessionEndsWhenTheFollowerDoesAnythingElse(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scene)
		want   error
	}{
		"it drops the batch":         {func(s *scene) { s.log.ignores = true }, errNotStored},
		"its log is shorter":         {func(s *scene) { s.log.ignores, s.log.end = true, 4 }, errNotStored},
		"its log is longer":          {func(s *scene) { s.log.ignores, s.log.end = true, 12 }, errNotStored},
		"it has led meanwhile":       {func(s *scene) { s.log.ignores, s.log.end, s.log.leaderEpoch = true, 11, 5 }, errNotFetched},
		"it drops the partition":     {func(s *scene) { clear(s.logs) }, errNotFetched},
		"it begins a fetch session":  {func(s *scene) { s.epoch = 0; clear(s.told) }, errNotFetched},
		"it skips a session's epoch": {func(s *scene) { s.epoch++ }, errNotFetched},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.offer(false, 10)
				c.change(s)
				s.next()
				s.wantStored(10, c.want)
				if len(s.wake) == 0 {
					s.t.Error("the session's owner is not told")
				}
			})
		})
	}
}

func TestNextSessionBeginsAfterTheBatchesInFlight(t *testing.T) {
	inScene(t, func(s *scene) {
		s.offer(false, 10)
		synctest.Wait()
		s.offer(false, 11)
		opened := s.open(orders)
		if opened() != nil {
			s.t.Fatal("a session is open while a batch is on its way")
		}
		s.next()
		s.session = opened()
		s.wantStored(11, nil)
		if s.next() != 0 {
			s.t.Error("the follower gets a batch of the earlier session")
		}
	})
}

func TestCloseWaitsForTheBatchesInFlight(t *testing.T) {
	inScene(t, func(s *scene) {
		s.offer(false, 10)
		synctest.Wait()
		s.offer(false, 11)
		go s.session.Close(s.t.Context())
		synctest.Wait()
		s.wantStored(10, nil)
		s.next()
		s.wantStored(11, errClosed)
		if s.next() != 0 {
			s.t.Error("the follower gets a batch of a closed session")
		}
	})
}

func TestBatchesLingerUntilSomebodyWaits(t *testing.T) {
	const linger = 50 * time.Millisecond
	for name, c := range map[string]struct {
		then func(*scene)
		want time.Duration
	}{
		"nobody does":       {func(*scene) {}, linger},
		"for a later batch": {func(s *scene) { s.offer(false, 12) }, 0},
		"for these":         {func(s *scene) { s.endpoint.Hurry() }, 0},
		"they are many":     {func(s *scene) { s.session.Offer([]Batch{batchAt(s.t, 12, maxLingerBytes)}, true) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.offer(false, 10)
				s.next()
				began := time.Now()
				s.offer(true, 11)
				c.then(s)
				if s.next() == 0 || time.Since(began) != c.want {
					s.t.Errorf("the follower's log ends at %d after %s", s.log.end, time.Since(began))
				}
			})
		})
	}
}

func TestResponsesAreBoundedAndFair(t *testing.T) {
	inScene(t, func(s *scene) {
		other := broker.Partition{TopicID: orders.TopicID, Topic: orders.Topic, Index: 1}
		log := s.add(other, 0)
		opened := s.open(other)
		s.next()
		s.next()
		s.offer(false, 10)
		synctest.Wait() // all that follows waits for the next request

		const large = 3 * maxResponseBytes
		for offset := range int64(20) {
			s.session.Offer([]Batch{batchAt(s.t, 11+offset, 300<<10)}, false)
		}
		opened().Offer([]Batch{batchAt(s.t, 0, large), batchAt(s.t, 1, 10), batchAt(s.t, 1<<40, 10)}, false)
		s.next()
		if first, second := s.next(), s.next(); first > maxResponseBytes || second < large || second > large+100 {
			s.t.Errorf("the responses have %d and %d bytes", first, second)
		}
		for s.next() > 0 {
		}
		if s.log.end != 31 || log.end != 1<<40+1 {
			s.t.Errorf("the logs end at %d and %d", s.log.end, log.end)
		}
	})
}

func TestDeleteRecordsReturnsWhenTheFollowerHasTheOffset(t *testing.T) {
	inScene(t, func(s *scene) {
		ctx := s.t.Context()
		if hasSession, _ := s.endpoint.DeleteRecords(ctx, "other", 0, 1); hasSession {
			s.t.Error("another topic has a session")
		}
		if _, err := s.endpoint.DeleteRecords(ctx, orders.Topic, 0, 11); !broker.HasCode(err, kerr.OffsetOutOfRange) {
			s.t.Errorf("an offset beyond the log's end gets %v", err)
		}

		done := make(chan error, 1)
		go func() {
			_, err := s.endpoint.DeleteRecords(ctx, orders.Topic, 0, 10)
			done <- err
		}()
		synctest.Wait()
		if len(done) > 0 {
			s.t.Fatal("it has returned before the follower's next request")
		}
		s.next()
		if err := <-done; err != nil || s.log.start != 10 {
			s.t.Errorf("the log starts at %d: %v", s.log.start, err)
		}
	})
}

func TestOnlyTheBrokerIsServed(t *testing.T) {
	for name, change := range map[string]func(*kmsg.FetchRequest) kmsg.Request{
		"a consumer":     func(r *kmsg.FetchRequest) kmsg.Request { r.ReplicaState.ID = -1; return r },
		"another broker": func(r *kmsg.FetchRequest) kmsg.Request { r.ReplicaState.ID++; return r },
		"topics by name": func(r *kmsg.FetchRequest) kmsg.Request { r.Version, r.ReplicaID = 12, brokerID; return r },
		"another API":    func(*kmsg.FetchRequest) kmsg.Request { return kmsg.NewPtrApiVersionsRequest() },
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				stranger := connect(s.t, s.endpoint)
				stranger.add(orders, 0)
				stranger.ask(change(stranger.request()))
				if resp := <-stranger.responses; resp != nil {
					s.t.Errorf("it gets %+v", resp)
				}
				s.wantStored(10, nil)
			})
		})
	}
}

// FuzzFetcher gives the endpoint any two requests. It must neither panic nor send a response that Kafka cannot read.
func FuzzFetcher(f *testing.F) {
	seed := &follower{logs: make(map[partitionKey]*followerLog), told: make(map[partitionKey]followerPosition)}
	seed.add(orders, 10)
	first := kafkawire.AppendRequest(nil, kafkawire.RequestHeader{}, seed.request())
	clear(seed.logs)
	f.Add(kafkawire.AppendRequest(first, kafkawire.RequestHeader{}, seed.request()))

	f.Fuzz(func(t *testing.T, input []byte) {
		conn := &fetcher{server: newServer(broker.Config{}.WithDefaults()), partitions: make(map[partitionKey]*partition)}
		for requests := bytes.NewReader(input); ; {
			_, req, err := readFetch(requests, brokerID)
			if err != nil || conn.receive(req) != nil {
				break
			}
			var frame batchframe.Frame
			var sent bytes.Buffer
			conn.encodeResponse(&frame, 0)
			const beforeBody = 4 + 4 + 1
			if err := cmp.Or(frame.Send(&sent), (&kmsg.FetchResponse{Version: req.Version}).ReadFrom(sent.Bytes()[beforeBody:])); err != nil {
				t.Fatal(err)
			}
		}
		conn.close()
		if len(conn.server.fetched) > 0 {
			t.Errorf("%d partitions outlive their connection", len(conn.server.fetched))
		}
	})
}

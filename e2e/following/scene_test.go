//go:build e2e

// Package following tests a broker that gets its records as the follower of a second broker that is not Kafka. That is a node in
// TestBrokersFollowTheirNodes, and the test itself in the others. README.md has the results.
package following

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	oldestKRaft = "3.9.1"

	brokerID = 1
	leaderID = 9000

	patience = 40 * time.Second
	// aloneWithin is how soon a broker without its leader must serve every record.
	aloneWithin = 30 * time.Second
)

// scene is one broker and the test's leader.
type scene struct {
	t      *testing.T
	broker *harness.Broker
	leader *leader

	leaderPort     int
	leaderListener string      // the name of the listener between brokers
	serverTLS      *tls.Config // of the leader
	clientTLS      *tls.Config // for the controller
	login          string      // for the controller, as SASL/PLAIN sends it

	stopHeartbeats func()
}

func eachRelease(t *testing.T, run func(*scene)) {
	for _, release := range []string{oldestKRaft, harness.NewestKafka} {
		t.Run(release, func(t *testing.T) { run(newScene(t, release, harness.RunDir(t))) })
	}
}

func newScene(t *testing.T, release, dir string) *scene {
	dist := harness.KafkaRelease(t, release)
	s := &scene{t: t, leader: newLeader(), leaderPort: harness.FreePort(t), leaderListener: "PLAINTEXT", stopHeartbeats: func() {}}
	s.broker = harness.MakeBroker(t, dir, brokerID)
	s.broker.Dist = dist
	// The harness shortens the session, and here Kafka's own times matter. By default, a log start offset is saved once a minute.
	s.broker.Settings = []string{"broker.session.timeout.ms=9000", "broker.heartbeat.interval.ms=2000", "log.cleaner.backoff.ms=200",
		"log.flush.start.offset.checkpoint.interval.ms=200", "log.initial.task.delay.ms=200"}
	t.Cleanup(s.stopLeader)
	return s
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) succeed(what string, code int16) {
	s.t.Helper()
	if code != 0 {
		s.t.Fatalf("%s: %v", what, kerr.ErrorForCode(code))
	}
}

// await fails the test unless probe succeeds within a time.
func (s *scene) await(what string, within time.Duration, probe func() error) {
	s.t.Helper()
	harness.WaitFor(s.t, what, within, func(context.Context) error { return probe() })
}

// timed logs how long a step takes.
func (s *scene) timed(what string, step func()) {
	s.t.Helper()
	began := time.Now()
	step()
	s.t.Logf("%s: %.1f s", what, time.Since(began).Seconds())
}

// try sends a request to the broker.
func (s *scene) try[R kmsg.Response](req kmsg.Request) (R, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	return harness.RawCall[R](ctx, s.broker.Addr(), req)
}

func (s *scene) ask[R kmsg.Response](req kmsg.Request) R {
	s.t.Helper()
	resp, err := s.try[R](req)
	s.must(err)
	return resp
}

// tryController sends a request to the controller's listener.
func (s *scene) tryController[R kmsg.Response](req kmsg.Request) (none R, err error) {
	conn, err := net.DialTimeout("tcp", harness.Loopback(s.broker.ControllerPort), time.Second)
	if err != nil {
		return none, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		return none, err
	}

	secured := conn
	if s.clientTLS != nil {
		secured = tls.Client(conn, s.clientTLS)
		if err := logIn(secured, s.login); err != nil {
			return none, err
		}
	}
	resp, err := harness.RoundTripOn(secured, req)
	if err != nil {
		return none, err
	}
	return resp.(R), nil
}

func logIn(conn net.Conn, login string) error {
	if _, err := harness.RoundTripOn(conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}); err != nil {
		return err
	}
	resp, err := harness.RoundTripOn(conn, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte(login)})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.SASLAuthenticateResponse).ErrorCode)
}

// begin starts a new broker and the leader.
func (s *scene) begin() {
	s.must(s.broker.Format(s.t.Context()))
	s.startBroker()
	s.startLeader()
}

// startBroker returns when the broker is unfenced. Unlike the harness, it does not expect the broker to lead.
func (s *scene) startBroker() {
	s.t.Helper()
	s.must(s.broker.Spawn())
	s.await("the broker to start", patience, func() error {
		if s.broker.Proc.Exited() {
			s.t.Fatalf("the broker has ended:\n%s", harness.Tail(s.broker.OutFile(), 20))
		}
		return s.lists(brokerID)
	})
}

// lists returns an error unless the broker's Metadata has a broker.
func (s *scene) lists(id int32) error {
	resp, err := s.try[*kmsg.MetadataResponse](&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{}})
	if err != nil {
		return err
	}
	for _, b := range resp.Brokers {
		if b.NodeID == id {
			return nil
		}
	}
	return fmt.Errorf("broker %d: %w", id, errNotListed)
}

var errNotListed = errors.New("it is not in the metadata")

func plainLogin(user string) string {
	return strings.Join([]string{"", user, user + "-password"}, "\x00")
}

package kafkaclient

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"lockstep/internal/testkit/testcert"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bounded returns a context for a test, and requires that the test leaves none of sarama's goroutines.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	t.Cleanup(func() {
		defer cancel()
		for range time.Tick(time.Millisecond) {
			var stacks strings.Builder
			must(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1))

			running := stacks.String()
			if !strings.Contains(running, "IBM/sarama") && !strings.Contains(running, "go-metrics") {
				return
			}
			if ctx.Err() != nil {
				t.Fatalf("goroutines are left:\n%s", running)
			}
		}
	})
	return ctx
}

func fake(t *testing.T, opts ...kfake.Opt) (*kfake.Cluster, Client) {
	t.Helper()
	server, err := kfake.NewCluster(append(opts, kfake.NumBrokers(1), kfake.ClusterID("ours"))...)
	must(t, err)
	t.Cleanup(server.Close)
	return server, Client{ID: "test", Addr: server.ListenAddrs()[0]}
}

// serveOnce returns a client of a server that calls greet, and keeps the connection until the client closes it.
func serveOnce(t *testing.T, greet func(net.Conn)) Client {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { ln.Close() })

	go func() {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		defer conn.Close()

		greet(conn)
		_, _ = io.Copy(io.Discard, conn)
	}()
	return Client{ID: "test", Addr: ln.Addr().String()}
}

func TestLogins(t *testing.T) {
	for _, login := range []sasl.Mechanism{
		plain.Auth{User: "app", Pass: "secret"}.AsMechanism(),
		scram.Auth{User: "app", Pass: "secret"}.AsSha256Mechanism(),
		scram.Auth{User: "app", Pass: "secret"}.AsSha512Mechanism(),
	} {
		t.Run(login.Name(), func(t *testing.T) {
			server, c := fake(t, kfake.EnableSASL(), kfake.Superuser(login.Name(), "app", "secret"))
			c.Login = login
			ctx := bounded(t)

			m, err := c.Metadata(ctx)
			if err != nil || m.ClusterID != "ours" || m.Brokers[0] != c.Addr {
				t.Errorf("%+v, %v", m, err)
			}

			server.ControlKey(kmsg.SASLAuthenticate.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
				resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
				resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
				resp.ErrorMessage = new("secret is wrong")
				return resp, nil, true
			})
			_, err = c.Metadata(ctx)
			if !errors.Is(err, ErrLogin) || strings.Contains(err.Error(), "secret") {
				t.Errorf("a refused login: %v", err)
			}
		})
	}
}

func TestServerWantsACertificate(t *testing.T) {
	ca := testcert.NewCA(t, "company")
	server := &tls.Config{Certificates: []tls.Certificate{ca.Issue(t, "node").Certificate}, ClientAuth: tls.RequireAnyClientCert}
	c := serveOnce(t, func(conn net.Conn) { _ = tls.Server(conn, server).Handshake() })
	c.TLS = &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1"}

	if _, err := c.Metadata(bounded(t)); !errors.Is(err, ErrTLS) {
		t.Errorf("got %v", err)
	}
}

func TestServerOfAnotherProtocol(t *testing.T) {
	for _, greeting := range []string{"HTTP/1.1 400 Bad Request\r\n", "\x15\x03\x03\x00\x02\x02\x50", "\x00\x00\x00\x00"} {
		c := serveOnce(t, func(conn net.Conn) { _, _ = io.WriteString(conn, greeting) })
		if _, err := c.Metadata(bounded(t)); !errors.Is(err, ErrNotKafka) {
			t.Errorf("%q: %v", greeting, err)
		}
	}
}

func TestSilentServerEndsWithTheContext(t *testing.T) {
	whole := bounded(t)
	ctx, cancel := context.WithCancel(whole)
	defer cancel()
	c := serveOnce(t, func(conn net.Conn) {
		_, _ = conn.Read(make([]byte, 1))
		cancel()
	})

	if _, err := c.Metadata(ctx); !errors.Is(err, context.Canceled) || whole.Err() != nil {
		t.Errorf("got %v; the test's context: %v", err, whole.Err())
	}
}

// produce writes a record for each letter to partition 0 of the topic t.
func produce(t *testing.T, c Client, letters string) {
	t.Helper()
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	must(t, err)
	defer producer.Close()

	for _, letter := range []byte(letters) {
		must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte{letter}}).FirstErr())
	}
}

func TestEndsAndAnErrorOfTheCaller(t *testing.T) {
	_, c := fake(t, kfake.SeedTopics(2, "t"))
	ctx := bounded(t)
	produce(t, c, "abc")

	ends, err := c.Ends(ctx, "t")
	if err != nil || !maps.Equal(ends, map[int32]int64{0: 3, 1: 0}) {
		t.Fatalf("%v, %v", ends, err)
	}

	calls := 0
	err = c.Read(ctx, "t", ends, func(Record) error {
		calls++
		return io.ErrShortWrite
	})
	if !errors.Is(err, io.ErrShortWrite) || calls != 1 {
		t.Errorf("%v after %d records", err, calls)
	}
}

// A record that is read twice would count as a duplicate in the drill.
func TestReadContinuesAfterALostConnection(t *testing.T) {
	server, c := fake(t, kfake.SeedTopics(1, "t"))
	ctx := bounded(t)
	produce(t, c, "ab")

	read := ""
	err := c.Read(ctx, "t", map[int32]int64{0: 4}, func(r Record) error {
		read += string(r.Value)
		if read != "ab" {
			return nil
		}

		lost := make(chan struct{})
		server.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			close(lost)
			return nil, io.EOF, true
		})
		<-lost
		produce(t, c, "cde")
		return nil
	})
	if err != nil || read != "abcd" {
		t.Errorf("%q, %v", read, err)
	}
}

func TestNoTopicIsCreated(t *testing.T) {
	server, c := fake(t, kfake.AllowAutoTopicCreation())
	ctx, cancel := context.WithCancel(bounded(t))
	defer cancel()

	asked := 0
	server.ControlKey(kmsg.Metadata.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		asked++
		if asked == 2 {
			cancel()
		}
		return nil, nil, false
	})

	_, err := c.Ends(ctx, "missing")
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "does not exist") || server.TopicInfo("missing") != nil {
		t.Errorf("got %v, or the topic was created", err)
	}
}

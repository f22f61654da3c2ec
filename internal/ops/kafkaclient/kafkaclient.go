// Package kafkaclient is the program's ordinary Kafka client, IBM/sarama. It shares no code with the node's codec, so what
// it reads is a second opinion. It only reads, and creates no topic and no group.
//
// Each call has its own connections, which end with the call or its context. sarama's logger discards by default, and stays so.
package kafkaclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/IBM/sarama"
	"github.com/rcrowley/go-metrics"
	"github.com/twmb/franz-go/pkg/sasl"
)

const (
	retryAfter = 100 * time.Millisecond
	// fetchWait is short because a consumer closes only after its last Fetch.
	fetchWait = 20 * time.Millisecond
)

var (
	// ErrUnreachable is returned when no TCP connection is made.
	ErrUnreachable = errors.New("cannot connect")
	// ErrTLS is returned when one side refuses the other in the TLS handshake.
	ErrTLS = errors.New("the TLS handshake failed")
	// ErrLogin is returned when the server refuses the mechanism, the user or the password.
	ErrLogin = errors.New("the login was refused")
	// ErrNotKafka is returned when the server speaks another protocol.
	ErrNotKafka = errors.New("the response is not Kafka's")
)

// Nobody reads sarama's metrics, and its first meter would start a goroutine that never ends.
func init() { metrics.UseNilMetrics = true }

// Client says where and how to connect. Any goroutine may use it.
type Client struct {
	ID    string         // client.id
	Addr  string         // the bootstrap server, as host:port
	TLS   *tls.Config    // nil for plaintext; it must name the server
	Login sasl.Mechanism // PLAIN, SCRAM or nil
}

// config returns sarama's settings for connections that end with ctx.
func (c Client) config(ctx context.Context) (*sarama.Config, error) {
	cfg := sarama.NewConfig()
	cfg.ClientID = c.ID

	cfg.Net.Proxy.Enable = true
	cfg.Net.Proxy.Dialer = dialer{ctx: ctx, tls: c.TLS}

	cfg.Metadata.Full = false
	cfg.Metadata.AllowAutoTopicCreation = false
	cfg.Metadata.Retry.Max = 0 // sarama would sleep through the end of ctx

	cfg.Consumer.Return.Errors = true
	cfg.Consumer.MaxWaitTime = fetchWait
	cfg.Consumer.Retry.Backoff = retryAfter

	if c.Login == nil {
		return cfg, nil
	}
	return cfg, setLogin(ctx, cfg, c.Login)
}

// Metadata is what a server tells a client about its cluster.
type Metadata struct {
	ClusterID string
	Brokers   map[int32]string // advertised addresses by id
}

// Metadata connects, logs in and asks for Metadata, as an application does first. It tries once, and only at Addr.
func (c Client) Metadata(ctx context.Context) (Metadata, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	cfg, err := c.config(ctx)
	if err != nil {
		return Metadata{}, err
	}

	server := sarama.NewBroker(c.Addr)
	if err := server.Open(cfg); err != nil {
		return Metadata{}, err
	}
	defer func() { _ = server.Close() }() // fails if it never connected

	resp, err := server.GetMetadata(sarama.NewMetadataRequest(cfg.Version, nil))
	if err != nil {
		return Metadata{}, c.explain(ctx, err)
	}

	m := Metadata{Brokers: make(map[int32]string)}
	if resp.ClusterID != nil {
		m.ClusterID = *resp.ClusterID
	}
	for _, b := range resp.Brokers {
		m.Brokers[b.ID()] = b.Addr()
	}
	return m, nil
}

// explain names the step that failed. It leaves out the server's message on a login, which may repeat what was sent.
func (c Client) explain(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, ErrUnreachable), errors.Is(err, ErrTLS):
		return err
	case errors.Is(err, ErrNotKafka):
		return ErrNotKafka
	case errors.Is(err, sarama.ErrSASLAuthenticationFailed):
		return fmt.Errorf("%w: wrong user or password", ErrLogin)
	case errors.Is(err, sarama.ErrUnsupportedSASLMechanism):
		return fmt.Errorf("%w: %s is not enabled", ErrLogin, c.Login.Name())
	case errors.Is(err, sarama.ErrIllegalSASLState):
		return fmt.Errorf("%w: the server expects none", ErrLogin)
	case isAlert(err): // in TLS 1.3 the server judges the client's certificate after the client's handshake
		return fmt.Errorf("%w: %w", ErrTLS, err)
	case ctx.Err() != nil:
		return fmt.Errorf("connected, but got no response: %w", context.Cause(ctx))
	case isHangUp(err):
		return fmt.Errorf("the server closed the connection: %w", err)
	}
	return err
}

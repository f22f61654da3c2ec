package broker

import (
	"cmp"
	"crypto/tls"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/sasl"

	"lockstep/kafkawire"
)

// Facts about Apache Kafka 4.2.0 (KRaft, one node) that this package relies on:
//
//   - A producer id without state may start with any sequence, up to and across the wrap at
//     2^31. Kafka refuses a gap with OUT_OF_ORDER_SEQUENCE_NUMBER and a lower epoch with
//     INVALID_PRODUCER_EPOCH. A higher epoch needs
//     sequence 0.
//   - If one of the last five batches is repeated, Kafka returns its first offset. After
//     a restart it recognises only the last batch, and refuses older ones as out of order. So read
//     the log end before you send a batch again.
//   - After a refusal, Kafka still executes the requests that were pipelined behind it. Only
//     the sequence stops them.
//   - If a broker is suspended (SIGSTOP), it executes a Produce from a closed connection about
//     80 ms after it resumes. A log end that was read right after reconnecting may be older.
//   - Metadata names leaders of a new topic before Kafka can append to it. Then Produce
//     returns NOT_LEADER_OR_FOLLOWER, for seconds with 100 partitions on a busy machine. ListOffsets fails in
//     the same way, so Admin waits for it.
//   - Kafka accepts max.message.bytes=2147483647, and then a 16 MiB batch.
//   - Fetch with a small limit returns the whole first batch, and cuts off the next one.

// Config says how to reach the local broker. Only BootstrapServer is required.
type Config struct {
	// BootstrapServer is the broker's host:port.
	BootstrapServer string
	// Network is nil for TCP. Tests in simulated time have one in memory.
	Network Network
	// TLS is nil for plaintext. An empty ServerName stands for the host of
	// BootstrapServer.
	TLS *tls.Config
	// SASL is nil if connections do not authenticate.
	SASL sasl.Mechanism
	// DialTimeout bounds connecting, with TLS, ApiVersions and SASL. Default 5 s.
	DialTimeout time.Duration
	// RequestTimeout is how long a request may stay outstanding before its connection is
	// closed. The outcome of an append is then unknown. Default 30 s.
	RequestTimeout time.Duration
	// KeepAlive is how long an append connection may be idle before it sends a small
	// request. Brokers close idle connections (connections.max.idle.ms, 10 min).
	// Default 60 s.
	KeepAlive time.Duration
	// MaxInFlightRequests bounds the outstanding Produce requests of one session.
	// Default 5.
	MaxInFlightRequests int
	// MaxRequestBytes is the target size of a Produce request with batches of several
	// partitions. A single batch may be larger. Default 1 MiB.
	MaxRequestBytes int
	// Linger is how long a batch that nobody waits for may be delayed to share a request. Default 50 ms.
	Linger time.Duration
	// ProbeInterval and ProbeTimeout are for Health. Defaults 1 s and 2 s.
	ProbeInterval time.Duration
	ProbeTimeout  time.Duration
	// RefusedCodecs returns the compression codecs that the broker rejects. Fillers are sent in another one. Default: none.
	RefusedCodecs func() kafkawire.Codecs
	// Logger gets the events that are not returned as errors. Default: none.
	Logger hclog.Logger
}

// ClientID is sent with every request.
const ClientID = "lockstep-applier"

// maxResponseBytes is the largest response that is read from the broker, and so bounds the
// largest batch. A larger response ends the connection.
const maxResponseBytes = 128 << 20

// WithDefaults fills in what is not set.
func (c Config) WithDefaults() Config {
	c.DialTimeout = cmp.Or(c.DialTimeout, 5*time.Second)
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 30*time.Second)
	c.KeepAlive = cmp.Or(c.KeepAlive, time.Minute)
	c.ProbeInterval = cmp.Or(c.ProbeInterval, time.Second)
	c.ProbeTimeout = cmp.Or(c.ProbeTimeout, 2*time.Second)
	c.MaxInFlightRequests = cmp.Or(c.MaxInFlightRequests, 5)
	c.MaxRequestBytes = cmp.Or(c.MaxRequestBytes, 1<<20)
	c.Linger = cmp.Or(c.Linger, 50*time.Millisecond)
	if c.RefusedCodecs == nil {
		c.RefusedCodecs = func() kafkawire.Codecs { return 0 }
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	return c
}

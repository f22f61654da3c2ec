package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/internal/security/quota"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/rights"
	"lockstep/proxy/topicsettings"
)

// Config is everything a Server is made of besides the Cluster and the Producer. Its functions are
// required, and may be called from any goroutine.
type Config struct {
	Listeners []Listener

	// Upstream is the local broker's host:port. The broker's advertised address is never dialled: it may point elsewhere.
	Upstream string

	// UpstreamTLS, if not nil, secures connections to the broker. Its ServerName must be set.
	UpstreamTLS *tls.Config

	// UpstreamLogin says that no client may use Upstream before it has authenticated, whatever its
	// listener.
	UpstreamLogin bool

	// Certified, if not nil, returns how to dial the broker for a client that presented a certificate on a listener
	// without SASL. On that connection the broker identifies the client by the certificate's names.
	Certified func(client *x509.Certificate) (addr string, secure *tls.Config)

	// BrokerVersions returns the versions that every member's broker offers. Clients are
	// offered no others. If it returns nothing, no broker is known yet, and clients
	// are offered all that this build serves.
	BrokerVersions func() []kmsg.ApiVersionsResponseApiKey

	// BrokerAuthorizes reports whether the broker may have an authorizer, which is then asked
	// what a client may do.
	BrokerAuthorizes func() bool

	// HostRules returns the broker's ACLs, nil if they are not known before ctx ends.
	HostRules func(ctx context.Context) *hostrules.Rules

	// Quotas returns the clients' quotas. It is called for every Produce.
	Quotas func() *quota.Table

	// BrokerAuthenticates says that the broker's listener may require authentication. Until the broker has served a
	// client, that client gets nothing but ApiVersions and SASL.
	BrokerAuthenticates bool

	// BrokerDefects returns what the local broker does wrong for consumers.
	BrokerDefects func() ReadDefects

	// SearchByTime, if not nil, searches logs in which deleted records may mislead the broker.
	SearchByTime TimeSearch
	// CorrectByTime, if not nil, checks what the broker has found by time.
	CorrectByTime TimeCorrection

	// Brokers are the brokers' own settings.
	Brokers proxy.BrokerSettings

	// Transactions coordinates transactions, and appends their batches.
	Transactions proxy.Transactions

	// LinearizableReads has a majority confirm this node's leadership after each request whose response reveals a log
	// end offset. Otherwise the leader's lease is enough.
	LinearizableReads bool

	Admission Admission
	Limits    Limits
	Topics    Topics
	Logger    hclog.Logger
}

// Admission says when the server takes clients at all.
type Admission struct {
	// AwaitOpening, if not nil, returns when clients may be served. Their connections wait meanwhile, each for at most
	// longestWaitForOpening.
	AwaitOpening func(context.Context)

	// Refusals are the reasons for which the node may serve no client.
	Refusals []Refusal

	// Closed, if not nil, says whether new connections are refused. Server.DisconnectClients ends the others. It must not wait.
	Closed func() bool

	// BeforeChange, if not nil, is called before each request that may change something. An error closes the connection.
	BeforeChange func() error

	// Forwards, if not nil, says whether a client may be passed to another node while this one's broker is down. It must not wait.
	Forwards func(client net.Addr) bool

	// StandsIn, if not nil, says whether an address of this machine is another node's. It must not wait.
	StandsIn func(local net.Addr) bool

	// OutdatedUsers, if not nil, returns the SCRAM users whose credential on the broker may be stale, and false if they
	// are not known before ctx ends.
	OutdatedUsers func(ctx context.Context) (map[kafkawire.User]bool, bool)

	// ACLsChanged, if not nil, returns when the node last changed the broker's ACLs.
	ACLsChanged func() time.Time

	// IsRelay is rights.Client.IsRelay.
	IsRelay func(context.Context, netip.Addr) (bool, error)

	// LocalBroker is rights.Client.Local.
	LocalBroker rights.LocalBroker
}

func (a *Admission) complete() {
	if a.Closed == nil {
		a.Closed = func() bool { return false }
	}
	if a.BeforeChange == nil {
		a.BeforeChange = func() error { return nil }
	}
}

// ReadDefects are bugs of the local broker that the node hides from consumers.
type ReadDefects struct {
	WaitsPerPartition bool // a Fetch waits its whole time for one partition after the other
	NoTimeSearch      bool // a search by timestamp gives a wrong offset
}

// Listener is one Kafka port.
type Listener struct {
	Name string // selects the endpoints in proxy.Node.Listeners (Kafka: what precedes "://" in listeners)
	Addr string // host:port to bind

	// Advertised is where clients reach this listener. It is used only until the catalog lists the node.
	Advertised proxy.Endpoint

	// TLS, if not nil, secures the port. It may choose another configuration for each connection (GetConfigForClient).
	TLS *tls.Config

	// SASL requires clients to authenticate first, as Kafka's SASL_PLAINTEXT and SASL_SSL do. The local broker verifies
	// their credentials.
	SASL bool

	// Upstream, if set, is the broker's host:port for these clients, in place of Config.Upstream.
	Upstream string

	// Admits, if not nil, says whether a client may connect. It must not wait.
	Admits func(client net.Addr) bool

	network network // nil: TCP
}

// Limits bound what clients can make the node hold or wait for.
type Limits struct {
	// These limits follow from the node's settings, and are required. Their defaults are in package configs alone.
	MaxFrameBytes           int           // largest request (Kafka: socket.request.max.bytes)
	MaxInflightBytesPerConn int64         // request bytes held for one connection
	MaxInflightBytes        int64         // request bytes held for all connections
	FetchSessionBytes       int64         // memory of all fetch sessions; share sessions have as much
	MaxConnections          int           // more are closed at once
	IdleTimeout             time.Duration // silence between requests (Kafka: connections.max.idle.ms)
	PartialRequestTimeout   time.Duration // without progress while a request comes in

	OpenFiles uint64 // the limit of open files, if MaxConnections was lowered to fit it

	// No setting changes these limits. Zeros stand for defaults.
	MaxResponseBytes int           // largest response of the broker, and all of them together
	WriteTimeout     time.Duration // without progress while a response is written
	UpstreamTimeout  time.Duration // to dial the broker and for its response, beyond any wait the client asked for
	ProbeTimeout     time.Duration // for an authorization probe, if no other response of the broker is pending
	CutOffWait       time.Duration // how long a Produce waits for its result on a node that reaches no majority
}

// complete fills in the defaults and validates the limits.
func (l *Limits) complete() error {
	l.MaxResponseBytes = cmp.Or(l.MaxResponseBytes, 128<<20)
	l.WriteTimeout = cmp.Or(l.WriteTimeout, 30*time.Second)
	l.UpstreamTimeout = cmp.Or(l.UpstreamTimeout, 30*time.Second)
	l.ProbeTimeout = cmp.Or(l.ProbeTimeout, 5*time.Second)
	l.CutOffWait = cmp.Or(l.CutOffWait, 5*time.Second)

	switch {
	case min(l.MaxFrameBytes, l.MaxConnections) <= 0, min(l.MaxInflightBytesPerConn, l.MaxInflightBytes, l.FetchSessionBytes) <= 0,
		min(l.IdleTimeout, l.PartialRequestTimeout) <= 0:
		return fmt.Errorf("limits %+v: every limit that follows from a setting must be positive", *l)
	case l.MaxFrameBytes > kafkawire.MaxFrameSize:
		return fmt.Errorf("max frame bytes %d: must be between 1 and %d", l.MaxFrameBytes, kafkawire.MaxFrameSize)
	case l.MaxInflightBytes < int64(l.MaxFrameBytes):
		return fmt.Errorf("in-flight limit %d: must hold one frame of %d bytes", l.MaxInflightBytes, l.MaxFrameBytes)
	}
	return nil
}

// maxRequestsInFlight bounds the pipelined requests of one connection.
const maxRequestsInFlight = 64

// Topics are the node's defaults for topics (Kafka: auto.create.topics.enable, num.partitions,
// message.max.bytes).
type Topics struct {
	AutoCreate      bool
	NumPartitions   int32 // 0: the brokers'
	MaxMessageBytes int
}

// ErrServerClosed is returned by Listen and Serve after Shutdown or Close.
var ErrServerClosed = errors.New("proxy is closed")

// complete fills in the defaults and validates the config.
func (c *Config) complete() error {
	if len(c.Listeners) == 0 {
		return errors.New("no listener: at least one is needed")
	}
	if c.Upstream == "" {
		return errors.New("no upstream: the broker's host:port is needed")
	}
	c.Admission.complete()
	if c.Topics.MaxMessageBytes <= 0 {
		c.Topics.MaxMessageBytes = topicsettings.MaxMessageBytes
	}
	return c.Limits.complete()
}

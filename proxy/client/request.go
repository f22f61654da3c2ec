// Package client has what the handlers of Kafka's APIs share: a client's request, how to respond to it, and how to call
// the local broker on that client's own connection.
package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/memory"
	"lockstep/proxy/rights"
	"lockstep/proxy/topicsettings"
	"lockstep/proxy/upstream"
)

// Conn is a client's connection. The server sets its fields before the first request.
type Conn struct {
	Context  context.Context // ends when the connection takes no more work
	Listener string          // the name of the listener
	Remote   string          // the client's address
	Host     string          // the same without the port

	Origin   proxy.Origin
	Producer Producer

	Cluster      proxy.Cluster
	Transactions proxy.Transactions
	Settings     *topicsettings.Effective
	Broker       *upstream.Conn

	BrokerTimeout time.Duration // for a response of the broker
	ProbeTimeout  time.Duration // for an authorization probe, if no other response of the broker is pending

	BrokerVersion func(key, version int16) int16 // version, or the brokers' newest if that is older

	Warn  func(host, reason, event string, args ...any) // logs a repeated warning once in a while
	Guard func(what string, fn func())                  // a panic of fn closes this connection alone
	Go    func(what string, fn func())                  // runs fn, guarded, on a goroutine that the connection's end waits for
	Stop  func(cause error)                             // stops reading, from any goroutine; requests that were read still get responses

	Permissions rights.Client

	waits viewWaits
}

// viewWaits is what a connection remembers of its waits for a newer View.
type viewWaits struct {
	inVain   time.Time       // see awaitCreated
	caughtUp proxy.LastCheck // see viewFor
}

// Request is one request of a client. Its handler runs on the connection's reader
// goroutine, so the client's next request waits for it.
type Request struct {
	*Conn
	kafkawire.RequestHeader
	API  string // its name
	Body []byte // what follows the header

	// Arrived is when the node had read the whole request, or later. A read must reflect all that was acknowledged before then.
	Arrived time.Time

	// Authorizes says that the broker may have an authorizer, which is then asked what
	// the client may do. It is fixed when the request arrives.
	Authorizes bool

	Java bool // Kafka's Java client, judging by ApiVersions

	// MustMove says that the client has stayed at another node's floating address. This node then neither leads nor
	// coordinates for it, so that it comes to this node's own.
	MustMove bool

	SharedItems ItemSlots // see Each

	// Finish gives the client its response. Only the first call counts.
	Finish func(resp kmsg.Response, mem *memory.Hold)

	// Memory is the reservation for the broker's response, held until the client's response is written.
	Memory *memory.Hold

	// Denials are the permissions that the request lacked. The server logs them when the handler has returned.
	Denials rights.Denials

	brokerErr error // why the last call to the broker failed
}

// A Handler serves one API. It returns the response, or nil if it calls Reply later. An
// error closes the connection, after the response if there is one.
type Handler func(*Request) (kmsg.Response, error)

// Handle returns the handler of an API whose requests are decoded.
func Handle[T kmsg.Request](serve func(*Request, T) (kmsg.Response, error)) Handler {
	return func(r *Request) (kmsg.Response, error) {
		req, err := r.Parse[T]()
		if err != nil {
			return nil, err
		}
		return serve(r, req)
	}
}

// Serve runs the handler of the request's API and gives the client its response.
func (r *Request) Serve(h Handler) error {
	resp, err := h(r)
	switch {
	case resp != nil:
		r.Reply(resp)
	case err != nil:
		r.Memory.Release()
	}
	return err
}

// Reply sends the response of a request whose handler returned none.
func (r *Request) Reply(resp kmsg.Response) { r.Finish(resp, r.Memory) }

// A Violation closes a connection whose client broke the protocol, or whose error no response can express. Reason must be a
// constant, because warnings are rate-limited by it.
type Violation struct {
	Reason string
	Err    error
}

// Error implements error.
func (v *Violation) Error() string {
	if v.Err == nil {
		return v.Reason
	}
	return v.Reason + ": " + v.Err.Error()
}

// Unwrap implements errors.Unwrap.
func (v *Violation) Unwrap() error { return v.Err }

// Parse decodes the request's body. Its error is a Violation: like Kafka, the node closes the connection on a malformed request.
func (r *Request) Parse[T kmsg.Request]() (T, error) {
	var none T
	req, err := kafkawire.ParseRequest(r.RequestHeader, r.Body)
	if err != nil {
		return none, &Violation{Reason: "request is malformed", Err: err}
	}
	typed, ok := req.(T)
	if !ok {
		return none, fmt.Errorf("parse %s: decoded as %T", r.API, req)
	}
	kafkawire.EachGroupName(req, r.decodeGroupName)
	return typed, nil
}

// decodeGroupName gives a group the name that it has on a broker. Releases up to 1.5.0 stored a name that is not UTF-8 as it was sent.
// Such a group keeps its name, and so its offsets.
func (r *Request) decodeGroupName(name *string) {
	if text := kafkawire.AsText(*name); text != *name && !r.Cluster.HasGroup(*name) {
		*name = text
	}
}

// ErrRedirected is the cause when a connection is closed to make the client try another node.
var ErrRedirected = errors.New("the client must retry on another node")

// CloseAfterReply returns the error that closes the connection after the response, so that the client retries at another
// node. Many clients would otherwise ask this one again, whose broker cannot authorize them.
func (r *Request) CloseAfterReply(cause error) error {
	r.NoteBroker(cause)
	return fmt.Errorf("%w: %w", ErrRedirected, cause)
}

// AwaitView reports whether a View satisfies fits within the timeout, and before the connection
// ends.
func (r *Request) AwaitView(timeout time.Duration, fits func(*proxy.View) bool) bool {
	ctx, cancel := context.WithTimeout(r.Context, timeout)
	defer cancel()
	return watch.Until(ctx, r.Cluster.Changed, fits)
}

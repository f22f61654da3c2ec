// Package client is a client's request as the handlers of Kafka's APIs know it: how
// it is answered, and how the local broker is asked on the client's own connection.
package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig/topicsettings"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/memory"
	"lockstep/proxy/rights"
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

	BrokerTimeout time.Duration // for an answer of the broker
	RightsTimeout time.Duration // for an answer about rights, if the client waits for nothing else from the broker

	BrokerVersion func(key, version int16) int16 // version, or the brokers' newest if that is older

	Warn  func(host, reason, event string, args ...any) // logs a repeated warning once in a while
	Guard func(what string, fn func())                  // a panic of fn closes this connection alone
	Go    func(what string, fn func())                  // runs fn, guarded, on a goroutine that the connection's end waits for
	Stop  func(cause error)                             // ends the reading from any goroutine; requests that were read are still answered

	Rights     rights.Client
	topicNames map[[16]byte]string // see NamesOf
}

// Request is one request of a client. Its handler runs on the connection's reader
// goroutine, so the client's next request waits for it.
type Request struct {
	*Conn
	kafkawire.RequestHeader
	API  string // its name
	Body []byte // what follows the header

	// Authorizes says that the broker may have an authorizer, which is then asked what
	// the client may do. It is fixed when the request arrives.
	Authorizes bool

	Java bool // the client is Kafka's own, as far as ApiVersions tells

	// Finish gives the client its answer. Only the first call counts.
	Finish func(resp kmsg.Response, mem *memory.Hold)

	// Memory is the memory of the broker's answer, until the client has its own.
	Memory *memory.Hold

	brokerIs error // why the broker last did not answer
}

// A Handler serves one API. It returns the answer, or nil if it calls Reply later. An
// error closes the connection, after the answer if there is one.
type Handler func(*Request) (kmsg.Response, error)

// Handle returns the handler of an API whose requests are decoded.
func Handle[T kmsg.Request](serve func(*Request, T) (kmsg.Response, error)) Handler {
	return func(r *Request) (kmsg.Response, error) {
		req, err := Parse[T](r)
		if err != nil {
			return nil, err
		}
		return serve(r, req)
	}
}

// Serve runs the handler of the request's API and gives the client its answer.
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

// Reply answers a request whose handler has returned no answer.
func (r *Request) Reply(resp kmsg.Response) { r.Finish(resp, r.Memory) }

// A Violation is the cause when a client breaks the protocol, or asks for what cannot
// be answered in it. The reason is static: repeated warnings are counted by it.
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

// Parse decodes the request's body. The error is a violation. Kafka closes the
// connection too, because it cannot tell where the damage ends.
func Parse[T kmsg.Request](r *Request) (T, error) {
	var none T
	req, err := kafkawire.ParseRequest(r.RequestHeader, r.Body)
	if err != nil {
		return none, &Violation{Reason: "request is malformed", Err: err}
	}
	typed, ok := req.(T)
	if !ok {
		return none, fmt.Errorf("parse %s: decoded as %T", r.API, req)
	}
	return typed, nil
}

// ErrSentAway is the cause when a client is to ask another node.
var ErrSentAway = errors.New("the client must retry on another node")

// CloseAfterReply returns the error that closes the connection after the answer, so
// that the client retries at another node. Many clients would otherwise ask this one
// again, whose broker does not say what they may do.
func (r *Request) CloseAfterReply(cause error) error {
	r.NoteBroker(cause)
	return fmt.Errorf("%w: %w", ErrSentAway, cause)
}

// AwaitView reports whether a View satisfies fits within the timeout, and before the connection
// ends.
func (r *Request) AwaitView(timeout time.Duration, fits func(*proxy.View) bool) bool {
	ctx, cancel := context.WithTimeout(r.Context, timeout)
	defer cancel()
	for {
		v, changed := r.Cluster.Changed()
		if fits(v) {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// Each runs fn for 0 to n-1, several at a time, and returns when all have returned.
func (r *Request) Each(n int, fn func(int)) {
	const together = 32 // as many topics as the controller works on at once
	var wg sync.WaitGroup
	free := make(chan struct{}, together)
	for i := range n {
		free <- struct{}{}
		wg.Go(func() {
			r.Guard(r.API, func() { fn(i) })
			<-free
		})
	}
	wg.Wait()
}

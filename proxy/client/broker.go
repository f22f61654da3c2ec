package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/memory"
	"lockstep/proxy/upstream"
)

type brokerResult[T kmsg.Response] struct {
	resp T
	mem  *memory.Hold
	err  error
}

// Ask sends the broker a request on the client's behalf, and waits for the response. req's version must be set. The broker's
// response counts against the client's memory budget until the client's response is written.
func (r *Request) Ask[T kmsg.Response](req kmsg.Request) (T, error) {
	frame, err := r.frameOf(req)
	if err != nil {
		var none T
		return none, err
	}

	r.Memory.Release() // the new response may need the previous one's memory
	results := make(chan brokerResult[T], 1)
	r.Forward(&upstream.Call{Frame: frame, Timeout: r.BrokerTimeout, Done: func(raw []byte, mem *memory.Hold, err error) {
		a := decodeResponse[T](req, raw, err)
		a.mem = mem
		if a.err != nil {
			mem.Release()
			a.mem = nil
		}
		results <- a
	}})
	a := <-results
	r.Memory = a.mem
	return a.resp, a.err
}

// AskInternal sends the broker a request of the node's own, and waits for the response or the
// end of ctx. It must not be called from the goroutine that reads the broker's responses.
func (r *Request) AskInternal[T kmsg.Response](ctx context.Context, req kmsg.Request) (T, error) {
	var none T
	frame, err := r.frameOf(req)
	if err != nil {
		return none, err
	}

	results := make(chan brokerResult[T], 1)
	r.Broker.Send(ctx, &upstream.Call{Frame: frame, Timeout: r.BrokerTimeout, Internal: true, Done: func(raw []byte, mem *memory.Hold, err error) {
		a := decodeResponse[T](req, raw, err)
		mem.Release()
		results <- a
	}})
	select {
	case a := <-results:
		return a.resp, a.err
	case <-ctx.Done():
	}
	err = context.Cause(ctx)
	if errors.Is(err, context.DeadlineExceeded) && r.Context.Err() == nil {
		err = fmt.Errorf("%w: no response in time", upstream.ErrLost)
	}
	return none, err
}

// Forward sends the broker a call whose response is handled by its Done.
func (r *Request) Forward(c *upstream.Call) {
	r.Broker.Send(r.Context, c)
	if c.LostBy != nil && c.LostBy(r.Cluster.View()) {
		// The View changed before the call was queued, so Server.recheckCalls missed the call.
		r.Broker.Abort(upstream.ErrLeadershipLost)
	}
}

func (r *Request) frameOf(req kmsg.Request) ([]byte, error) {
	frame := kafkawire.AppendRequest(nil, kafkawire.RequestHeader{ClientID: r.ClientID}, req)
	if frame == nil {
		return nil, kafkawire.ErrStringTooLong
	}
	return frame[4:], nil
}

// decodeResponse decodes the broker's response to req, unless the call failed with err.
func decodeResponse[T kmsg.Response](req kmsg.Request, raw []byte, err error) brokerResult[T] {
	if err != nil {
		return brokerResult[T]{err: err}
	}
	resp, ok := req.ResponseKind().(T)
	if !ok {
		return brokerResult[T]{err: fmt.Errorf("decode response: %T", req.ResponseKind())}
	}
	_, body, err := kafkawire.ParseResponseHeader(req.Key(), req.GetVersion(), raw)
	if err == nil {
		err = kafkawire.ReadResponse(resp, body)
	}
	if err != nil {
		return brokerResult[T]{err: fmt.Errorf("%w: %w", upstream.ErrGarbage, err)}
	}
	return brokerResult[T]{resp: resp}
}

// isBrokersFault is false once the connection has ended for a reason of its own. Its end also interrupts the waits for the broker's
// ACLs and users, which cannot tell that from a broker that is late.
func (r *Request) isBrokersFault(err error) bool {
	ended := context.Cause(r.Context)
	return upstream.IsFault(err) && (ended == nil || errors.Is(ended, upstream.ErrSessionLost))
}

// NoteBroker records a broker failure for this request, and logs a rate-limited warning.
func (r *Request) NoteBroker(err error) {
	if r.isBrokersFault(err) {
		r.brokerErr = err
		r.Warn("", "upstream", "broker did not respond; clients get retriable errors until it does",
			"api", r.API, "broker", r.Broker.Addr, "error", err)
	}
}

// BrokerFailed logs that the broker failed a request whose response has no place for such an error. It returns the cause
// to close the connection with.
func (r *Request) BrokerFailed(err error) error {
	if r.isBrokersFault(err) {
		r.Warn(r.Host, "upstream "+r.API, "broker did not respond; closing the client's connection",
			"api", r.API, "remote", r.Remote, "broker", r.Broker.Addr, "error", err)
	}
	return err
}

package client

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/rights"
	"lockstep/proxy/upstream"
)

// ChangeTimeout bounds a change whose request has no timeout of its own.
const ChangeTimeout = 30 * time.Second

// May returns the judge of what the client may do.
func (r *Request) May() rights.Judge {
	return rights.Judge{Client: &r.Rights, Broker: r, Authorizes: r.Authorizes}
}

// AskRights implements rights.Broker. The broker can answer at once, but answers that the client
// waits for come first. If one of them is a poll that ends because leadership moved, the connection
// to the broker ends with it, and the question is asked again.
func (r *Request) AskRights(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	wait := r.BrokerTimeout
	if !r.Broker.Busy() {
		wait = min(wait, r.RightsTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	resp, err := Question[kmsg.Response](ctx, r, req)
	if errors.Is(err, upstream.ErrLeadershipLost) && ctx.Err() == nil {
		resp, err = Question[kmsg.Response](ctx, r, req)
	}
	return resp, err
}

// Denied returns Kafka's error for a no, and nil for a yes. Else the error closes the connection,
// so that the client asks another node.
func (r *Request) Denied(v rights.Decision) (*proxy.KafkaError, error) {
	if err := v.Unknown(); err != nil {
		return nil, r.Unanswered(err)
	}
	return v.Problem(), nil
}

// NothingSaid returns the error that closes the connection in place of an answer, if the
// broker is down and nothing was done. Clients take a resource's error for the last
// word, but ask another node after a closed connection.
func (r *Request) NothingSaid(problems ...*proxy.KafkaError) error {
	for _, p := range problems {
		if p != rights.ErrNotSaid {
			return nil
		}
	}
	if r.brokerIs == nil || len(problems) == 0 {
		return nil
	}
	return r.Unanswered(r.brokerIs)
}

// PassThrough has the local broker answer a request that needs op on the cluster. If the broker
// does not answer, the connection is closed, because the answer has no place for the error.
func PassThrough(r *Request, req kmsg.Request, op rights.Operations) (kmsg.Response, error) {
	denied, err := r.Denied(r.May().Hosts(r.Context).Cluster(op))
	switch {
	case err != nil:
		return nil, err
	case denied != nil:
		return Refuse(req, denied), nil
	}
	resp, err := Ask[kmsg.Response](r, req)
	if err != nil {
		return nil, r.Unanswered(err)
	}
	return resp, nil
}

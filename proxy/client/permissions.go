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

// May returns the checker of the client's permissions.
func (r *Request) May() rights.Checker {
	return rights.Checker{Client: &r.Permissions, Broker: r, Denials: &r.Denials, Authorizes: r.Authorizes}
}

// Probe implements rights.Broker: it sends an authorization probe (a request without side effects). The probe queues behind the
// client's pending requests. If a leader change aborts a long poll among them, the broker connection closes, and the probe is
// retried once.
func (r *Request) Probe(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	wait := r.BrokerTimeout
	if !r.Broker.Busy() {
		wait = min(wait, r.ProbeTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	resp, err := r.AskInternal[kmsg.Response](ctx, req)
	if errors.Is(err, upstream.ErrLeadershipLost) && ctx.Err() == nil {
		resp, err = r.AskInternal[kmsg.Response](ctx, req)
	}
	return resp, err
}

// Denied returns Kafka's error if the permission is denied, and nil if it is granted. If it is unknown, the second
// error closes the connection, so that the client tries another node.
func (r *Request) Denied(v rights.Decision) (*proxy.KafkaError, error) {
	if err := v.Unknown(); err != nil {
		return nil, r.BrokerFailed(err)
	}
	return v.Problem(), nil
}

// CloseIfBrokerDown returns an error, which closes the connection without a response, if every resource failed because the broker
// is down. Clients treat a resource's error as final, but try another node after a closed connection.
func (r *Request) CloseIfBrokerDown(problems ...*proxy.KafkaError) error {
	for _, p := range problems {
		if p != rights.ErrPermissionsUnknown {
			return nil
		}
	}
	if r.brokerErr == nil || len(problems) == 0 {
		return nil
	}
	return r.BrokerFailed(r.brokerErr)
}

// PassThrough has the local broker serve a request that needs op on the cluster. If the broker does not respond, the
// connection is closed, because the response has no place for the error.
func PassThrough(r *Request, req kmsg.Request, op rights.Operations) (kmsg.Response, error) {
	denied, err := r.Denied(r.May().Hosts(r.Context).Cluster(op))
	switch {
	case err != nil:
		return nil, err
	case denied != nil:
		return Refuse(req, denied), nil
	}
	resp, err := r.Ask[kmsg.Response](req)
	if err != nil {
		return nil, r.BrokerFailed(err)
	}
	return resp, nil
}

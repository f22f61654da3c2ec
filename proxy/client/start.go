package client

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// A Kafka broker accepts no client before it has caught up with the cluster's metadata. A node accepts them at once, because it
// may never catch up, and its clients must then try another. While it starts, its View may lack members, topics and features.
// Requests for a partition or a coordinator have retriable errors for that case. Admin requests and lists of topics have none,
// so they wait.

// AwaitStart waits briefly until this node has finished its start, and until the View has every founder that has registered.
// If the node is still starting, it returns the error that closes the connection, after which every client retries.
func (r *Request) AwaitStart() error {
	over := func(v *proxy.View) bool { return v.Starting == "" || v.Contact != proxy.InTouch }
	if !over(r.Cluster.View()) {
		r.AwaitView(catchUpTimeout, over)
	}

	v := r.ViewFor(r.Context, func(v *proxy.View) bool { return v.Starting != "" || !v.Expected.Registering })
	if v.Starting != "" {
		return r.CloseAfterReply(fmt.Errorf("this node is starting: %s", v.Starting))
	}
	return nil
}

// AfterStart returns a handler that calls AwaitStart first.
func AfterStart(serve Handler) Handler {
	return func(r *Request) (kmsg.Response, error) {
		if err := r.AwaitStart(); err != nil {
			return nil, err
		}
		return serve(r)
	}
}

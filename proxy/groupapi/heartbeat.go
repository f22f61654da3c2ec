package groupapi

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// Heartbeat 0 to 4.
func (a *API) heartbeat(r *client.Request, req *kmsg.HeartbeatRequest) (kmsg.Response, error) {
	now := time.Now()
	a.lastHeartbeat.Store(&now)
	c, code := coordinatorFor(r, rights.Read, req.Group)
	if code == 0 {
		code = c.Heartbeat(req)
	}
	return client.CodeResponse(req, code), nil
}

// redirectTime is the clients' usual heartbeat interval, and time for a second attempt.
const redirectTime = 4 * time.Second

// RedirectMembers delays shutdown by one heartbeat interval if members were active lately, so that NOT_COORDINATOR sends them to
// the new coordinator. If sarama finds the port closed instead, it gives up its partitions.
func (a *API) RedirectMembers(ctx context.Context) {
	if last := a.lastHeartbeat.Load(); last != nil && time.Since(*last) < 2*redirectTime {
		watch.Pause(ctx, redirectTime)
	}
}

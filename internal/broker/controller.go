package broker

import (
	"context"
	"fmt"
	"math"
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Controller is the connection over which a node's leader endpoint registers with the broker's KRaft controller, as a broker does.
// Safe for use by many goroutines.
type Controller struct {
	cfg    Config
	caller *caller
}

// NewController returns a Controller for the listener at cfg.BootstrapServer. The first call connects.
func NewController(cfg Config) *Controller {
	c := &Controller{cfg: cfg.WithDefaults()}
	c.caller = newCaller(&c.cfg)
	return c
}

// Close aborts the request in progress and closes the connection. Idempotent.
func (c *Controller) Close() { c.caller.close() }

// Registration is what the controller is told of a leader endpoint.
type Registration struct {
	ClusterID string
	// Incarnation must stay the same across restarts. With another one, the endpoint could register only after its session has ended.
	Incarnation [16]byte
	Listener    string // the name of the listener between brokers
	Address     netip.AddrPort
}

// endpointDirectory is the id of the endpoint's log directory. With another id, the controller would take its replicas for lost.
var endpointDirectory = [16]byte([]byte("lockstep-leader."))

// Register returns the endpoint's broker epoch. The endpoint claims every level of the features that the controller knows, so that it
// is not in the way of their upgrade.
func (c *Controller) Register(ctx context.Context, r Registration) (epoch int64, err error) {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.BrokerID = kafkawire.LeaderEndpointID
	req.ClusterID = r.ClusterID
	req.IncarnationID = r.Incarnation
	req.LogDirs = [][16]byte{endpointDirectory}
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: r.Listener, Host: r.Address.Addr().String(), Port: r.Address.Port()}}

	const withAllFeatures = 4 // earlier versions leave out the features whose lowest level is 0
	offered, err := callInVersion[*kmsg.ApiVersionsResponse](ctx, &c.cfg, apiVersionsRequest(withAllFeatures))
	if err != nil {
		return 0, fmt.Errorf("ask the controller for its features: %w", err)
	}
	for _, f := range offered.SupportedFeatures {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.MinVersion, MaxSupportedVersion: math.MaxInt16})
	}

	resp, err := req.RequestWith(ctx, c.caller)
	if err == nil {
		err = codeError(resp.ErrorCode, nil)
	}
	if err != nil {
		return 0, fmt.Errorf("register with the controller: %w", err)
	}
	return resp.BrokerEpoch, nil
}

// allMetadata is above any offset of the metadata log. The controller fences a broker that is behind, and lets another shut down only
// when all have caught up.
const allMetadata = 1 << 62

// Heartbeat renews the endpoint's session.
func (c *Controller) Heartbeat(ctx context.Context, epoch int64) error {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.BrokerID = kafkawire.LeaderEndpointID
	req.BrokerEpoch = epoch
	req.CurrentMetadataOffset = allMetadata

	resp, err := req.RequestWith(ctx, c.caller)
	if err == nil {
		err = codeError(resp.ErrorCode, nil)
	}
	if err != nil {
		return fmt.Errorf("send a heartbeat to the controller: %w", err)
	}
	return nil
}

// callInVersion sends a request whose version is set, over a connection of its own.
func callInVersion[R kmsg.Response](ctx context.Context, cfg *Config, req kmsg.Request) (none R, err error) {
	ctx, cancel := context.WithTimeout(ctx, cfg.RequestTimeout)
	defer cancel()
	c, err := dial(ctx, cfg)
	if err != nil {
		return none, err
	}
	defer c.close()

	if offered, ok := c.versions[req.Key()]; !ok || offered.MaxVersion < req.GetVersion() {
		return none, fmt.Errorf("%w: %s v%d", ErrUnsupported, kmsg.NameForKey(req.Key()), req.GetVersion())
	}
	resp, err := c.call(ctx, req)
	if err != nil {
		return none, fmt.Errorf("%w: %w", ErrConnLost, err)
	}
	return resp.(R), nil
}

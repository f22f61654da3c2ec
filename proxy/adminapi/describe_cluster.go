package adminapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

const (
	endpointBrokers     = 1
	endpointControllers = 2
)

// DescribeCluster 0 to 2.
//
// There are no controller endpoints: a request for them gets MISMATCHED_ENDPOINT_TYPE, as from a Kafka broker. Nodes that are
// down are reported as fenced brokers.
func describeCluster(r *client.Request, req *kmsg.DescribeClusterRequest) (kmsg.Response, error) {
	v := r.Cluster.View()
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.ControllerID = -1
	resp.ClusterAuthorizedOperations = rights.NoOperations
	resp.EndpointType = endpointBrokers
	if r.Version >= 1 && req.EndpointType != endpointBrokers {
		resp.ErrorCode = kerr.UnsupportedEndpointType.Code
		if req.EndpointType == endpointControllers {
			resp.ErrorCode = kerr.MismatchedEndpointType.Code
		}
		resp.ErrorMessage = new("only the brokers' endpoints can be described")
		return resp, nil
	}
	nodes := v.LiveNodes(r.Listener)
	for _, n := range v.Nodes {
		_, live := nodes[n.ID]
		ep, known := n.Listeners[r.Listener]
		if !live && !(known && req.IncludeFencedBrokers) {
			continue
		}
		b := kmsg.DescribeClusterResponseBroker{NodeID: n.ID, Host: ep.Host, Port: ep.Port, IsFenced: !live}
		if n.Rack != "" {
			b.Rack = new(n.Rack)
		}
		resp.Brokers = append(resp.Brokers, b)
	}
	resp.ClusterID = v.ClusterID
	if _, ok := nodes[v.Controller]; ok {
		resp.ControllerID = v.Controller
	}
	if req.IncludeClusterAuthorizedOperations {
		var err error
		if resp.ClusterAuthorizedOperations, err = r.May().ClusterOperations(r.Context); err != nil {
			return nil, r.BrokerFailed(err)
		}
	}
	return resp, r.RedirectIfOutOfTouch(v)
}

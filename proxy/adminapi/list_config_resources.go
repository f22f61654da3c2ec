package adminapi

import (
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// listedResources are the types that version 1 may ask for, in Kafka's order.
var listedResources = []int8{
	int8(kmsg.ConfigResourceTypeTopic), int8(kmsg.ConfigResourceTypeBrokerLogger), int8(kmsg.ConfigResourceTypeBroker),
	int8(kmsg.ConfigResourceTypeClientMetrics), int8(kmsg.ConfigResourceTypeGroupConfig),
}

// ListConfigResources 0 to 1.
//
// Client metrics have no settings here, so none are listed. Version 0
// asks for client metrics alone.
func listConfigResources(r *client.Request, req *kmsg.ListConfigResourcesRequest) (kmsg.Response, error) {
	// The settings of brokers need the same permission: DESCRIBE_CONFIGS on the cluster.
	denied, err := r.Denied(r.May().DescribeBrokers(r.Context))
	if err != nil {
		return nil, err
	}
	resp := kmsg.NewPtrListConfigResourcesResponse()
	asked := req.ResourceTypes
	if len(asked) == 0 && r.Version >= 1 {
		asked = listedResources
	}
	switch {
	case denied != nil:
		resp.ErrorCode = denied.Code
	case slices.ContainsFunc(asked, func(kind int8) bool { return !slices.Contains(listedResources, kind) }):
		resp.ErrorCode = kerr.UnsupportedVersion.Code
	default:
		var groups map[string]map[string]string
		if slices.Contains(asked, int8(kmsg.ConfigResourceTypeGroupConfig)) {
			if groups, err = groupConfigs(r); err != nil {
				return nil, err
			}
		}
		resp.ConfigResources = configResources(r.Cluster.View(), r.Listener, asked, slices.Sorted(maps.Keys(groups)))
	}
	return resp, nil
}

func configResources(v *proxy.View, listener string, asked []int8, groups []string) (all []kmsg.ListConfigResourcesResponseConfigResource) {
	for _, kind := range listedResources {
		var names []string
		switch {
		case !slices.Contains(asked, kind):
		case kind == int8(kmsg.ConfigResourceTypeTopic):
			names = slices.Sorted(slices.Values(v.Topics.Names()))
		case kind == int8(kmsg.ConfigResourceTypeGroupConfig):
			names = groups
		case isBroker(kmsg.ConfigResourceType(kind)):
			for _, id := range slices.Sorted(maps.Keys(v.LiveNodes(listener))) {
				names = append(names, strconv.Itoa(int(id)))
			}
		}
		for _, name := range names {
			all = append(all, kmsg.ListConfigResourcesResponseConfigResource{Type: kind, Name: name})
		}
	}
	return all
}

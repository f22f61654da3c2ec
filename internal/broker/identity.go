package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// identity returns the broker's Metadata without topics.
func (a *Admin) identity(ctx context.Context) (*kmsg.MetadataResponse, error) {
	meta, err := requestMetadata(ctx, a.caller, []kmsg.MetadataRequestTopic{})
	if err != nil {
		return nil, fmt.Errorf("ask who the broker is: %w", err)
	}
	return meta, nil
}

// ClusterID returns the cluster id that the broker reports in Metadata, "" if it has none.
func (a *Admin) ClusterID(ctx context.Context) (string, error) {
	meta, err := a.identity(ctx)
	if err != nil || meta.ClusterID == nil {
		return "", err
	}
	return *meta.ClusterID, nil
}

// Nodes returns the brokers that this broker advertises: host:port by node id.
func (a *Admin) Nodes(ctx context.Context) (map[int32]string, error) {
	meta, err := a.identity(ctx)
	if err != nil {
		return nil, err
	}
	out := make(map[int32]string, len(meta.Brokers))
	for _, b := range meta.Brokers {
		out[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	return out, nil
}

// nodeID returns the broker's id in its own cluster.
func (a *Admin) nodeID(ctx context.Context) (int32, error) {
	meta, err := a.identity(ctx)
	if err != nil {
		return 0, err
	}
	if len(meta.Brokers) == 0 {
		return 0, errors.New("the broker does not list itself yet: it is starting")
	}
	return meta.Brokers[0].NodeID, nil
}

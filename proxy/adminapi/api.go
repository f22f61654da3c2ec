// Package adminapi serves the admin APIs: topics and their configs, the cluster, ACLs, quotas and users. The local
// broker authorizes a change, on the client's own connection. The change is then made in the replicated catalog.
package adminapi

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// Handlers returns the handler of each API by its key.
func Handlers() map[kmsg.Key]client.Handler {
	return map[kmsg.Key]client.Handler{
		kmsg.AlterClientQuotas:            client.Handle(alterClientQuotas),
		kmsg.AlterConfigs:                 client.Handle(alterConfigs),
		kmsg.AlterPartitionAssignments:    client.Handle(alterPartitionReassignments),
		kmsg.AlterUserSCRAMCredentials:    client.Handle(alterUsers),
		kmsg.CreateACLs:                   client.Handle(createACLs),
		kmsg.CreatePartitions:             client.Handle(createPartitions),
		kmsg.CreateTopics:                 client.Handle(createTopics),
		kmsg.DeleteACLs:                   client.Handle(deleteACLs),
		kmsg.DeleteRecords:                client.Handle(deleteRecords),
		kmsg.DeleteTopics:                 client.Handle(deleteTopics),
		kmsg.DescribeACLs:                 client.Handle(describeACLs),
		kmsg.DescribeClientQuotas:         client.Handle(describeClientQuotas),
		kmsg.DescribeCluster:              client.Handle(describeCluster),
		kmsg.DescribeConfigs:              client.Handle(describeConfigs),
		kmsg.DescribeLogDirs:              client.Handle(describeLogDirs),
		kmsg.DescribeQuorum:               client.Handle(describeQuorum),
		kmsg.DescribeUserSCRAMCredentials: client.Handle(describeUsers),
		kmsg.ElectLeaders:                 client.Handle(electLeaders),
		kmsg.IncrementalAlterConfigs:      client.Handle(incrementalAlterConfigs),
		kmsg.ListConfigResources:          client.Handle(listConfigResources),
		kmsg.ListPartitionReassignments:   client.Handle(listPartitionReassignments),
	}
}

const (
	// Bounds for the request's timeout: some clients send 0 and still expect the topic to be created.
	minTimeout = time.Second
	maxTimeout = 5 * time.Minute
)

// withTimeout returns a context for a request that names its timeout.
func withTimeout(r *client.Request, millis int32) (context.Context, context.CancelFunc) {
	return context.WithTimeout(r.Context, min(max(time.Duration(millis)*time.Millisecond, minTimeout), maxTimeout))
}

// hasTopics reports whether a View has all of the topics.
func hasTopics(names []string) func(*proxy.View) bool {
	return func(v *proxy.View) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return v.Topics.Named(name) == nil })
	}
}

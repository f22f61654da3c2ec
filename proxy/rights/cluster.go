package rights

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

// noTopics is a Metadata request about nothing, which needs no permission. Null would be all topics.
func noTopics() *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
}

// errNotLoggedIn is the cause when the broker refuses a client that has begun to authenticate.
var errNotLoggedIn = errors.New("authentication is not finished")

// Admitted returns why the broker does not serve this client at all, or nil.
func (c Checker) Admitted(ctx context.Context) error {
	resp, err := c.askWithoutACLCheck[*kmsg.MetadataResponse](ctx, metadataVersion, noTopics())
	if err == nil && resp.ClusterID == nil && len(resp.Brokers) == 0 {
		// Metadata has no top-level error code, so Kafka reports ILLEGAL_SASL_STATE as an empty response.
		return errNotLoggedIn
	}
	return err
}

// ClusterOperations returns what the client may do with the cluster: nothing without DESCRIBE, and
// NoOperations if the broker's response does not tell.
func (c Checker) ClusterOperations(ctx context.Context) (Operations, error) {
	if !c.Authorizes {
		return AllOfCluster, nil
	}
	now := time.Now()
	allowed, ok := c.cluster.get(struct{}{}, now, c.aclsChanged())
	if !ok {
		req := noTopics()
		req.IncludeClusterAuthorizedOperations = true
		resp, err := c.ask[*kmsg.MetadataResponse](ctx, metadataVersion, req)
		if err != nil {
			return NoOperations, c.unknown(err).cause
		}
		if allowed = resp.AuthorizedOperations; allowed == NoOperations {
			return NoOperations, nil
		}
		c.cluster.put(struct{}{}, allowed, now)
	}
	hosts := c.Hosts(ctx)
	if hosts.cause != nil {
		return NoOperations, hosts.cause
	}
	allowed &^= hosts.barred(kmsg.ACLResourceTypeCluster, ClusterName)
	if allowed&Describe == 0 {
		return 0, nil
	}
	return allowed, nil
}

// DescribeCluster asks for DESCRIBE on the cluster.
func (c Checker) DescribeCluster(ctx context.Context) Decision {
	switch allowed, err := c.ClusterOperations(ctx); {
	case err != nil:
		return Decision{cause: err}
	case allowed == NoOperations:
		return c.unknown(errNotInResponse)
	case allowed&Describe == 0:
		return noCluster.aboutCluster(c.Denials, Describe)
	}
	return yes
}

// AlterCluster checks ALTER on the cluster. A client without DESCRIBE is not told its authorized operations, so this
// uses the probe of AlterACLs, which needs the same permission.
func (c Checker) AlterCluster(ctx context.Context) Decision {
	if !c.Authorizes {
		return yes
	}
	v := c.AlterACLs(ctx)
	if v.No() && v.refusal.Code == kerr.SecurityDisabled.Code { // there is no authorizer
		return c.Hosts(ctx).Cluster(Alter)
	}
	return v
}

// AlterACLs checks whether the client may alter ACLs. A broker without an authorizer denies it with SECURITY_DISABLED.
func (c Checker) AlterACLs(ctx context.Context) Decision {
	req := kafkawire.MayIAlterACLs()
	resp, err := c.ask[*kmsg.DeleteACLsResponse](ctx, req.Version, req)
	switch {
	case err != nil:
		return c.unknown(err)
	case len(resp.Results) != 1:
		return c.unknown(errNotInResponse)
	}
	r := resp.Results[0]
	if r.ErrorCode == kerr.SecurityDisabled.Code {
		return Decision{refusal: proxy.ReadError(r.ErrorCode, r.ErrorMessage)}
	}
	return c.read(r.ErrorCode, r.ErrorMessage, nil).and(c.Hosts(ctx).Cluster(Alter)).aboutCluster(c.Denials, Alter)
}

// DescribeBrokers checks DESCRIBE_CONFIGS on the cluster, by describing an empty list of the default broker configs.
func (c Checker) DescribeBrokers(ctx context.Context) Decision {
	if !c.Authorizes {
		return yes
	}
	return c.brokerConfigs(ctx, DescribeConfigs)
}

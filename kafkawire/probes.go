package kafkawire

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// WhoAmI returns a request whose response names the connection's principal, and that changes nothing.
// It asks for a delegation token with a renewer that is no user. Kafka refuses that before it
// looks whether it has tokens at all, and names the owner (KafkaApis.handleCreateTokenRequest).
func WhoAmI() *kmsg.CreateDelegationTokenRequest {
	return &kmsg.CreateDelegationTokenRequest{Version: 1, MaxLifetimeMillis: 1,
		Renewers: []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "Nobody", PrincipalName: "nobody"}}}
}

// YouAre reads the response to WhoAmI: a principal such as User:alice, or "". Other errors than
// these two name User:ANONYMOUS, whoever asks.
func YouAre(resp *kmsg.CreateDelegationTokenResponse) string {
	named := resp.ErrorCode == kerr.InvalidPrincipalType.Code || resp.ErrorCode == kerr.DelegationTokenRequestNotAllowed.Code
	if !named || resp.PrincipalType == "" {
		return ""
	}
	return resp.PrincipalType + ":" + resp.PrincipalName
}

// MayIAlterACLs returns a request that needs ALTER on the cluster, and that changes nothing. No such request only
// validates, so it deletes an ACL that cannot exist. The broker first checks the permission, and then says whether it
// has ACLs at all.
func MayIAlterACLs() *kmsg.DeleteACLsRequest {
	name := "\x00lockstep"
	return &kmsg.DeleteACLsRequest{Version: 1, Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: &name, Host: &name, Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeDeny}}}
}

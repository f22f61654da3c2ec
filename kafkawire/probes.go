package kafkawire

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// WhoAmI returns a request without side effects whose response names the connection's principal. It asks for a delegation token
// with an invalid renewer type. Kafka rejects that before it checks whether tokens are enabled, and names the owner in the
// response (KafkaApis.handleCreateTokenRequest).
func WhoAmI() *kmsg.CreateDelegationTokenRequest {
	return &kmsg.CreateDelegationTokenRequest{Version: 1, MaxLifetimeMillis: 1,
		Renewers: []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "Nobody", PrincipalName: "nobody"}}}
}

// YouAre returns the principal in the response to WhoAmI, such as User:alice, or "". With any error but the two below, Kafka
// reports User:ANONYMOUS for every caller.
func YouAre(resp *kmsg.CreateDelegationTokenResponse) string {
	named := resp.ErrorCode == kerr.InvalidPrincipalType.Code || resp.ErrorCode == kerr.DelegationTokenRequestNotAllowed.Code
	if !named || resp.PrincipalType == "" {
		return ""
	}
	return resp.PrincipalType + ":" + resp.PrincipalName
}

// MayIAlterACLs returns a request without side effects that needs ALTER on the cluster. No such request has a validate-only mode,
// so it deletes an ACL that cannot exist. The broker checks the permission first, and then reports whether it has an authorizer.
func MayIAlterACLs() *kmsg.DeleteACLsRequest {
	name := "\x00lockstep"
	return &kmsg.DeleteACLsRequest{Version: 1, Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: &name, Host: &name, Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeDeny}}}
}

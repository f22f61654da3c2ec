package embedded

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kfake panics if the members of a consumer group have no protocol in common. It also
// does after a member without protocols, or with the same one twice, because it miscounts
// them. Kafka refuses only the first. Here both are refused.

// uncountable reports whether kfake would miscount a member's protocols.
func uncountable(req *kmsg.JoinGroupRequest) bool {
	names := make([]string, 0, len(req.Protocols))
	for _, p := range req.Protocols {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	return len(names) == 0 || len(slices.Compact(names)) != len(req.Protocols)
}

// inconsistent returns a response with INCONSISTENT_GROUP_PROTOCOL.
func inconsistent(req *kmsg.JoinGroupRequest) *kmsg.JoinGroupResponse {
	resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
	resp.ErrorCode, resp.Generation, resp.MemberID = kerr.InconsistentGroupProtocol.Code, -1, req.MemberID
	return resp
}

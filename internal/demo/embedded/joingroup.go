package embedded

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kfake panics if the members of a consumer group have no protocol in common. It also panics after miscounting a member that
// lists no protocol, or one twice. Kafka rejects only the empty list; this broker rejects both.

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
	resp.ErrorCode = kerr.InconsistentGroupProtocol.Code
	resp.Generation = -1
	resp.MemberID = req.MemberID
	return resp
}

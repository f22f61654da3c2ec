package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// probeGroup is the consumer group whose coordinator PrepareGroups asks for. It never has
// members.
const probeGroup = "lockstep-probe"

// PrepareGroups makes the broker create __consumer_offsets, and returns when the broker can
// coordinate consumer groups. Kafka creates that topic when a client first asks for a
// coordinator, but clients ask the proxy instead. Call PrepareGroups whenever the broker comes
// up.
func (a *Admin) PrepareGroups(ctx context.Context) error {
	err := await(ctx, func() (bool, error) {
		req := kmsg.FindCoordinatorRequest{CoordinatorKey: probeGroup}
		resp, err := req.RequestWith(ctx, a.caller)
		if err != nil {
			return false, err
		}
		return resp.ErrorCode == 0, codeError(resp.ErrorCode, resp.ErrorMessage)
	})
	if err != nil {
		return fmt.Errorf("make the broker ready for consumer groups: %w", err)
	}
	return nil
}

// GroupProtocols returns the protocol type of each group, once the broker has loaded them all. A group that has never had members
// has the empty type.
func (a *Admin) GroupProtocols(ctx context.Context) (map[string]string, error) {
	if err := a.awaitGroups(ctx); err != nil {
		return nil, err
	}
	list, err := a.listGroups(ctx)
	protocols := make(map[string]string, len(list))
	for _, g := range list {
		protocols[g.Group] = g.ProtocolType
	}
	return protocols, err
}

// StreamsProtocol is the protocol type of streams groups.
const StreamsProtocol = "streams"

// metadataVersion43 is the first metadata.version that Kafka 4.2 does not support.
const metadataVersion43 = 30

// ConvertsToStreamsGroups reports whether the broker is known to turn a group that has offsets into a streams group safely. Kafka 4.2.0
// may fail to load its coordinator afterwards (KAFKA-20254). Kafka 4.2.1 does not, but no response tells the two apart.
func (a *Admin) ConvertsToStreamsGroups(ctx context.Context) (bool, error) {
	offered, err := a.Offered(ctx)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(offered.SupportedFeatures, func(f kmsg.ApiVersionsResponseSupportedFeature) bool {
		return f.Name == "metadata.version" && f.MaxVersion >= metadataVersion43
	}), nil
}

func (a *Admin) listGroups(ctx context.Context) ([]kmsg.ListGroupsResponseGroup, error) {
	resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, a.caller)
	if err == nil {
		err = codeError(resp.ErrorCode, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("list the broker's consumer groups: %w", err)
	}
	return resp.Groups, nil
}

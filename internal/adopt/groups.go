package adopt

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// partBytes is the approximate size of a Raft entry with committed consumer offsets.
const partBytes = 512 << 10

// submitAdoption enters a topic in the catalog. Large sets of offsets are sent first, in parts. After an error, the next
// reservation of a topic id discards the parts.
func (a *Adopter) submitAdoption(ctx context.Context, command fsm.AdoptTopic) error {
	for _, part := range command.InParts(partBytes) {
		if _, err := a.submit(ctx, fsm.KindAdoptGroups, part); err != nil {
			return err
		}
	}

	_, err := a.submit(ctx, fsm.KindAdoptTopic, command)
	return err
}

func (a *Adopter) submit(ctx context.Context, kind fsm.Kind, body any) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	return a.requests.Submit(ctx, fsm.CatalogGroup, kind, body)
}

// scanResponse is a Content sent to a peer. The offsets are encoded in ByGroup, which takes a quarter of the bytes.
type scanResponse struct {
	foreigntopics.Content
	ByGroup []fsm.GroupOffsets `json:"offsets_by_group,omitempty"`
}

var scanTopicCall = peercall.NewMethod[scanQuery, scanResponse](transport.MethodScanTopic, "a request about the broker's topics")

func (b *BrokerTopics) respondToScan(ctx context.Context, q scanQuery) (scanResponse, error) {
	content, err := b.handleScan(ctx, q)
	if err != nil {
		return scanResponse{}, err
	}
	a := scanResponse{Content: *content}
	if !q.NoOffsets {
		slices.SortStableFunc(a.Offsets, func(x, y fsm.AdoptedOffset) int { return slices.Compare(x.Group, y.Group) })
		for i, o := range a.Offsets {
			if i == 0 || o.Share != a.Offsets[i-1].Share || !slices.Equal(o.Group, a.Offsets[i-1].Group) {
				a.ByGroup = append(a.ByGroup, fsm.GroupOffsets{Group: o.Group, Share: o.Share})
			}
			g := &a.ByGroup[len(a.ByGroup)-1]
			g.Offsets = append(g.Offsets, fsm.PartitionOffset{Partition: o.Partition, Offset: o.Offset, Metadata: o.Metadata})
		}
	}
	a.Offsets = nil
	if text, _ := json.Marshal(a); len(text) > transport.MaxMessage { // plain data always marshals
		return scanResponse{}, fmt.Errorf("its offsets are too many to be sent to another node: run lockstep adopt at node %d", b.self)
	}
	return a, nil
}

func (r *scanResponse) content() *foreigntopics.Content {
	for _, g := range r.ByGroup {
		for _, o := range g.Offsets {
			r.Offsets = append(r.Offsets, fsm.AdoptedOffset{Group: g.Group, Share: g.Share, Partition: o.Partition, Offset: o.Offset, Metadata: o.Metadata})
		}
	}
	return &r.Content
}

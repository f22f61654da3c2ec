package inventory

import (
	"context"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

const (
	// brokerWait is below askTimeout, so that a slow broker costs a report only its sizes.
	brokerWait    = 2 * time.Second
	brokerTimeout = 10 * time.Second
)

// report is what only one node knows. It is the response of transport.MethodInventory.
type report struct {
	Broker brokerSizes `json:"broker"`
	Rates  rates       `json:"rates,omitempty"`

	Coordinates bool         `json:"coordinates,omitempty"`
	States      []groupState `json:"states,omitempty"`
}

type brokerSizes struct {
	Sizes Sizes  `json:"sizes,omitempty"`
	Error string `json:"error,omitempty"`
}

type groupState struct {
	Name  []byte `json:"name"` // a JSON string would change bytes that are not UTF-8
	Type  string `json:"type"`
	State string `json:"state"`
}

var inventoryCall = peercall.NewMethod[peercall.None, report](transport.MethodInventory, "a request for the inventory")

func (inv *Inventory) ownReport(ctx context.Context, _ peercall.None) (report, error) {
	r := report{Broker: inv.ownSizes(ctx), Rates: inv.meter.rates()}

	coordinator := inv.cfg.Requests.GroupCoordinator()
	if coordinator == nil {
		return r, nil
	}

	for _, g := range coordinator.List() {
		r.States = append(r.States, groupState{[]byte(g.Group), g.GroupType, g.GroupState})
	}
	r.Coordinates = !watch.Closed(coordinator.Ended())
	return r, nil
}

func (inv *Inventory) ownSizes(ctx context.Context) brokerSizes {
	if inv.cfg.Sizes == nil {
		return brokerSizes{}
	}

	own := inv.cfg.Monitor.LastAnnouncements()[inv.cfg.Self]
	if own == nil || !own.Broker.Up {
		return brokerSizes{Error: "it is down"}
	}

	ctx, cancel := context.WithTimeout(ctx, brokerWait)
	defer cancel()

	sizes, err := inv.sizes.get(ctx)
	if err != nil {
		return brokerSizes{Error: "it has not responded yet"}
	}
	return *sizes
}

func (inv *Inventory) askBroker(ctx context.Context) *brokerSizes {
	ctx, cancel := context.WithTimeout(ctx, brokerTimeout)
	defer cancel()

	sizes, err := inv.cfg.Sizes(ctx)
	if err != nil {
		return &brokerSizes{Error: err.Error()}
	}
	return &brokerSizes{Sizes: sizes}
}

package foreigntopics

import (
	"context"
	"testing"

	"lockstep/internal/broker"
)

// configuredBroker has a group with a config, and counts how often that is read.
type configuredBroker struct {
	restoredBroker
	reads int
}

func (b *configuredBroker) GroupConfigs(context.Context) (map[string]map[string]string, error) {
	b.reads++
	return map[string]map[string]string{"g": {"consumer.session.timeout.ms": "50000"}}, nil
}

type idleCoordinators struct{ Coordinators }

func (idleCoordinators) AbortCoordinated(context.Context) error { return nil }

func (idleCoordinators) AllOffsets(context.Context) (map[string][]broker.GroupOffset, error) {
	return nil, nil
}

func TestHandoverReadsGroupConfigsOnce(t *testing.T) {
	b := &configuredBroker{restoredBroker: restoredBroker{&memoryBroker{t: t, uuid: 1, policy: "delete"}}}
	h := CoordinatorReader{Scanner: New(1, b, b), Coordinators: idleCoordinators{}}
	scan := func(wantReads int) {
		t.Helper()
		got, err := h.scanOnce(t.Context(), "t", 5)
		if err != nil || len(got.GroupConfigs) != 1 || b.reads != wantReads {
			t.Fatalf("%d reads, want %d: %+v, %v", b.reads, wantReads, got, err)
		}
	}

	done, err := h.AbortAndReadOffsets(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	scan(1)
	scan(1)

	done()
	scan(2)
}

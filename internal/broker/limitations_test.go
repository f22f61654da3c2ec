package broker

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
	"lockstep/internal/testkit/weakbroker"
)

func TestLimitations(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		weak []weakbroker.Weakness
		want []Limitation
	}{
		{"as Kafka", nil, nil},
		{"no topic ids", []weakbroker.Weakness{weakbroker.NoTopicIDs}, []Limitation{noTopicIDs}},
		{"no settings", []weakbroker.Weakness{weakbroker.NoSettings}, []Limitation{noTopicConfig}},
		{"no deletion", []weakbroker.Weakness{weakbroker.NoDelete}, []Limitation{NoDeletion}},
		{"kept offsets", keepingOffsets, []Limitation{noTopicIDs, keptOffsetsLimitation}},
		{"everything", weakbroker.All, []Limitation{noTopicIDs, noTopicConfig, NoDeletion}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, network := brokertest.Simulated(t, c.weak...)
				a := NewAdmin(Config{BootstrapServer: brokertest.SimulatedAddr, Network: network})
				defer a.Close()
				for _, attempt := range []string{"the first process", "the next one"} {
					got, err := a.Limitations(brokertest.Context(t), "test")
					if err != nil {
						t.Fatalf("%s: %v", attempt, err)
					}
					slices.SortFunc(got, byWhat)
					want := slices.SortedFunc(slices.Values(c.want), byWhat)
					if !slices.Equal(got, want) {
						t.Errorf("%s finds %v, want %v", attempt, got, want)
					}
				}
			})
		})
	}
}

var keepingOffsets = []weakbroker.Weakness{weakbroker.NoTopicIDs, weakbroker.KeepsOffsets}

// A topic that would not begin at offset 0 is refused, and does not stay on the broker: it must
// be missing when the broker restarts.
func TestTopicWithKeptOffsetsIsRefused(t *testing.T) {
	_, addr := brokertest.New(t)
	a, ctx := newAdmin(t, brokertest.Weaken(t, addr, keepingOffsets...)), brokertest.Context(t)
	if _, err := a.CreateTopic(ctx, "again", 1, nil); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(a.appendScratch(ctx, "again"), a.DeleteTopic(ctx, "again")); err != nil {
		t.Fatal(err)
	}
	if _, err := a.CreateTopic(ctx, "again", 1, nil); !errors.Is(err, errKeptOffsets) {
		t.Errorf("creating it again: %v", err)
	}
	if _, err := a.Topic(ctx, "again"); !errors.Is(err, ErrNoTopic) {
		t.Errorf("the topic stays on the broker: %v", err)
	}
	if _, refused := RefusesTopic(a.ValidateTopic(ctx, "again", 1, nil)); !refused {
		t.Error("the next client is not told that the broker refuses the name")
	}
}

func byWhat(a, b Limitation) int {
	if a.What < b.What {
		return -1
	}
	return 1
}

// With delete.topic.enable=false Kafka refuses every deletion, also of a topic that it lacks.
func TestLimitationsWithDeletionDisabled(t *testing.T) {
	c, addr := brokertest.New(t)
	c.ControlKey(int16(kmsg.DeleteTopics), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := kreq.ResponseKind().(*kmsg.DeleteTopicsResponse)
		resp.Topics = []kmsg.DeleteTopicsResponseTopic{{Topic: new(ScratchTopic + "-test"), ErrorCode: kerr.TopicDeletionDisabled.Code}}
		return resp, nil, true
	})
	for range 2 {
		got, err := newAdmin(t, addr).Limitations(brokertest.Context(t), "test")
		if err != nil || !slices.Equal(got, []Limitation{NoDeletion}) {
			t.Fatal(got, err)
		}
	}
}
